import pytest

from tests.support.hub.routes import offline_application


@pytest.fixture(scope="module")
def app():
    return offline_application()
