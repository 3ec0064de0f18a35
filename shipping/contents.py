"""What the two programs contain: `beehive` has everything, and `beehive-edge` has what a host needs.

Both consist of all of Beehive's modules and whatever those import, except for the modules that are excluded here.
"""

FULL, EDGE = "beehive", "beehive-edge"

_UNUSED = (
    "tkinter", "pip", "setuptools", "pkg_resources", "lib2to3", "idlelib", "curses", "readline",
    # The CEL package's command line and its dependencies, which other libraries import if they are installed.
    "cel.cli", "typer", "prompt_toolkit", "wcwidth", "pydantic", "pydantic_core",
    # The variant of zstandard for PyPy.
    "zstandard._cffi", "zstandard.backend_cffi",
)  # fmt: skip

_CLOUD_LIBRARIES = (
    "aetcd", "aiohttp", "cel", "google", "grpc", "httptools", "jwt", "kubernetes_asyncio", "picows", "pygments", "rich",
    "starlette", "tzdata", "uvicorn", "uvloop",
)  # fmt: skip
_CLOUD_CODE = (
    "modules.demo", "modules.ui", "modules.taskmanager.cloud", "modules.rollout.plan",
    *(f"modules.console.{name}" for name in ("job", "node", "rollout")),
    *(f"beehive_cli.{name}" for name in ("ca", "demo", "etcd", "job", "node", "revocation", "rollout", "token", "ui")),
)  # fmt: skip

EXCLUDED = {FULL: _UNUSED, EDGE: (*_UNUSED, *_CLOUD_LIBRARIES, *_CLOUD_CODE)}
"""The modules and packages that each program omits."""

IMPORTED_BY_NAME = ("uvloop", "httptools", "uvicorn.protocols.http.httptools_impl", "uvicorn.lifespan.off", "tzdata")
"""Modules that no import statement names."""


def is_excluded(program: str, module: str) -> bool:
    """Return whether the program omits this module."""
    return any(f"{module}.".startswith(f"{name}.") for name in EXCLUDED[program])


def roots(program: str, ours: list[str]) -> list[str]:
    """Return the modules from which the build follows imports. `ours` lists all of Beehive's modules."""
    return sorted(name for name in (*ours, *IMPORTED_BY_NAME) if not is_excluded(program, name))
