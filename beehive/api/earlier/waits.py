"""Read the line that releases up to 0.7.0 store in place of a status's waits."""

import re

_OTHER_JOB = re.compile(r" of job (\S++) is in progress")


def read_awaited_job(waiting: str) -> str:
    """Return the other job that the line names, or an empty string."""
    found = _OTHER_JOB.search(waiting)
    return found[1] if found else ""
