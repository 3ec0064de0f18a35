import pytest

from tests.compat.released import OLDER, PREVIOUS, RELEASES, Released


@pytest.fixture(scope="session", params=RELEASES, ids=str)
def release(request):
    return request.param


@pytest.fixture(scope="session", params=[*OLDER, PREVIOUS], ids=str)
def released(request, tmp_path_factory):
    """The source of each release to which a failed self-upgrade may return."""
    return Released(request.param, tmp_path_factory.mktemp("released"))


@pytest.fixture(scope="session")
def previous(tmp_path_factory):
    return Released(PREVIOUS, tmp_path_factory.mktemp("previous"))
