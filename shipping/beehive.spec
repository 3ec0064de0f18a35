# PyInstaller: builds all of Beehive as one directory or, with ONE_FILE, only keadm as a single file.
# Run by shipping/build.py, which sets SOURCE and puts the wheel's contents on PYTHONPATH.
import os
from pathlib import Path

from PyInstaller.utils.hooks import collect_data_files, collect_submodules, copy_metadata

source = Path(os.environ["SOURCE"])
one_file = bool(os.environ.get("ONE_FILE"))
name = "keadm" if one_file else "beehive"
packages = ("beehive", "modules.upgrader") if one_file else ("beehive", "modules", "beehive_cli")
ours = [module for package in packages for module in collect_submodules(package)]
mains = ["modules.upgrader.tool.__main__"]
if not one_file:
    mains += ["beehive_cli.__main__", "modules.demo.apiserver.__main__"]
    mains += ["uvloop", "httptools", "uvicorn.protocols.http.httptools_impl", "uvicorn.lifespan.off", "tzdata"]

analysis = Analysis(  # noqa: F821
    [str(source / "shipping" / f"{name}_entry.py")],
    hiddenimports=[*ours, *mains],
    datas=[*copy_metadata("beehive"), *(() if one_file else collect_data_files("modules.ui"))],
    # The CRD's descriptions are the docstrings of fields, which only the source has.
    module_collection_mode={"beehive.api": "pyz+py"},
    excludes=["tkinter", "pip", "setuptools", "pkg_resources", "lib2to3", "idlelib", "curses",
              # The CEL package's command line and its dependencies, which other libraries import if they are installed.
              "cel.cli", "typer", "prompt_toolkit", "wcwidth", "pydantic", "pydantic_core",
              "readline", *(("beehive_cli.root", "beehive_cli.edge", "modules.registry") if one_file else ())],
)  # fmt: skip
# pip's installation records contain paths of the build machine.
notes = ("RECORD", "INSTALLER", "REQUESTED", "direct_url.json")
analysis.datas = [one for one in analysis.datas if Path(one[0]).name not in notes or ".dist-info" not in one[0]]
pyz = PYZ(analysis.pure)  # noqa: F821
options = {"name": name, "console": True, "strip": True, "upx": False}
if one_file:
    EXE(pyz, analysis.scripts, analysis.binaries, analysis.datas, **options)  # noqa: F821
else:
    program = EXE(pyz, analysis.scripts, exclude_binaries=True, contents_directory="lib", **options)  # noqa: F821
    COLLECT(program, analysis.binaries, analysis.datas, name=name, strip=True, upx=False)  # noqa: F821
