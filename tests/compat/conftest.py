import pytest

from tests.compat.released import RELEASES, Released


@pytest.fixture(scope="session", params=RELEASES, ids=str)
def release(request):
    return request.param


@pytest.fixture(scope="session")
def released(release, tmp_path_factory):
    return Released(release, tmp_path_factory.mktemp("released"))
