"""A pytest plugin that repeats pytest-timeout's alarm, so that cleanup which hangs is interrupted too."""

import signal

import pytest

_REPEAT = 30.0


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer(settings):
    result = yield
    if settings.method == "signal":
        signal.setitimer(signal.ITIMER_REAL, settings.timeout, min(settings.timeout, _REPEAT))
    return result
