# PyInstaller: finds the modules of one program, and makes its executable for each architecture.
# shipping/freezing.py runs this with the order in the file $ORDER, and collects the files that are listed in the result.
import json
import os
import platform
import py_compile
import re
from pathlib import Path

from PyInstaller.utils.hooks import collect_data_files, collect_submodules, copy_metadata

order = json.loads(Path(os.environ["ORDER"]).read_text())
has_notifier = "modules.notifier.module" in order["roots"]
plugins = collect_submodules("apprise.plugins") if has_notifier else []
# Apprise lists a directory to find its services, and then imports them from the executable. Empty files suffice.
stems = {plugin.split(".")[2] for plugin in plugins if plugin.count(".") >= 2}
names = [Path(workpath, "plugins", f"{stem}.py") for stem in sorted(stems)]  # noqa: F821
for name in names:
    name.parent.mkdir(exist_ok=True)
    name.touch()
analysis = Analysis(  # noqa: F821
    [order["entry"]],
    hiddenimports=[*order["roots"], *plugins],
    excludes=order["excluded"],
    datas=[
        *copy_metadata("beehive"),
        *(collect_data_files("beehive_cli.ui") if "beehive_cli.ui" in order["roots"] else ()),
        *((str(name), "apprise/plugins") for name in names),
    ],
    # The CRD's descriptions are the docstrings of fields, which only the source has.
    module_collection_mode={"beehive.api": "pyz+py"} if "beehive_cli.ui" in order["roots"] else {},
)
# rich and Markdown import Pygments, whose hook collects 1.5 MB of lexers. Beehive highlights no code.
modules = [entry for entry in analysis.pure if not re.fullmatch(r"pygments\.lexers\.(?!_mapping$).+", entry[0])]
# At every start, PyInstaller imports ctypes to let it find bundled libraries, which Beehive does not need. Since Python
# 3.14 that import needs executable memory, and so fails in the sandbox in which an agent asks a release for its version.
ctypes_hook = Path(workpath, "pyimod03_ctypes.py")  # noqa: F821
ctypes_hook.write_text("def install(): pass\n")
empty_hook = py_compile.compile(ctypes_hook, f"{ctypes_hook}c", ctypes_hook.name, doraise=True)
path = os.environ["PATH"]
result = {"modules": [source for _, source, _ in modules], "executables": {}}
for target in order["targets"]:

    class Executable(EXE):  # noqa: F821
        def _bootloader_file(self, *_, bootloader=target["bootloader"]):
            return bootloader

    # Bytecode is the same on every processor. Only the module that describes Python's own build differs.
    described = f"_sysconfigdata__linux_{target['machine']}-linux-gnu"
    analysis.pure[:] = [
        (described, f"{target['stdlib']}/{described}.py", kind)
        if name == f"_sysconfigdata__linux_{platform.machine()}-linux-gnu"
        else (name, source, kind)
        for name, source, kind in modules
    ]
    os.environ["PATH"] = f"{target['binutils']}:{path}"
    pyz = PYZ(analysis.pure, name=f"{workpath}/{target['machine']}.pyz")  # noqa: F821
    pyz.dependencies = [
        (name, empty_hook if name == ctypes_hook.stem else source, kind) for name, source, kind in pyz.dependencies
    ]
    made = Executable(pyz, analysis.scripts, name=target["machine"], exclude_binaries=True, contents_directory="lib")
    result["executables"][target["machine"]] = made.name
    result["files"] = [*analysis.binaries, *pyz.dependencies, *analysis.datas]
Path(order["result"]).write_text(json.dumps(result))
