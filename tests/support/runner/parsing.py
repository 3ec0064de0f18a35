"""A pytest plugin that works around a fault in `ast.parse` of Python before 3.11.8 and 3.12.2.

Those versions keep one recursion counter for all threads. If a garbage collection during a parse lets other code parse
too, one of the two raises SystemError. pytest parses the modules of anyio when they are first used, which can be while
another thread formats a traceback.
"""

import ast
import functools
import gc
import sys
import threading

_LOCK = threading.RLock()
_parse = ast.parse


@functools.wraps(_parse)
def _parse_without_collections(*arguments, **options):
    with _LOCK:
        enabled = gc.isenabled()
        gc.disable()
        try:
            return _parse(*arguments, **options)
        finally:
            if enabled:
                gc.enable()


def pytest_configure():
    if sys.version_info < (3, 12, 2):
        ast.parse = _parse_without_collections
