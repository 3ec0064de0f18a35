"""Says which files a host takes from an image, and where it looks for them. Only the host's settings decide that."""

import contextlib
from pathlib import Path, PurePosixPath

from modules.clients.images import WantedFile
from modules.clients.images.extraction.elf import HEADER_SIZE, machine
from modules.clients.images.request import Policy
from modules.clients.oci import PROGRAMS_IN_IMAGE, RELEASE_IN_IMAGE
from modules.upgrader.host import view
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import kubeadm
from modules.upgrader.host.layout import Layout
from modules.upgrader.presets import PACKAGES_IN_IMAGE


def kubeadm_programs(layout: Layout) -> tuple[str, ...]:
    """Return the names of the programs that the preset `kubernetes` takes beside the kubelet."""
    return kubeadm.COMPANIONS if layout.runs_kubeadm and not layout.packages else ()


def wanted_files(host: Host, program: Path) -> tuple[WantedFile, ...]:
    """Return the files to extract. The program goes to `program`, and the others next to it."""
    target = host.config.target
    layout = host.layout
    if layout.packages:
        return (WantedFile(path=PACKAGES_IN_IMAGE, to=program, policy="any", directory=True),)
    image_directory = PurePosixPath(target.image_path).parent
    of_kubeadm = (
        WantedFile(path=str(image_directory / name), to=program.with_name(name), mode=0o755, policy=target.format)
        for name in kubeadm_programs(layout)
    )
    companions = (
        WantedFile(
            path=str(image_directory / path.name),
            alternatives=(*_built_places(layout.origin(path)), layout.origin(path)),
            to=program.with_name(path.name),
            mode=0o755,
            policy=_policy_like(path),
            directory=view.seen(path).is_dir(),
            is_listed=True,
        )
        for path in layout.companions
    )
    return (*_program(host, program), *of_kubeadm, *companions)


def _program(host: Host, to: Path) -> tuple[WantedFile, ...]:
    """Return the request for the program, followed by that for the directory which holds it, if there is one."""
    target = host.config.target
    layout = host.layout
    path = target.image_path
    # Without a preset or an `imagePath`, the files are expected where `beehive image build` puts them.
    is_default = target.image_path == target.executable and not target.preset
    release = RELEASE_IN_IMAGE if is_default else path
    if layout.directory:
        relative = layout.executable.relative_to(layout.directory)
        top = to.parents[len(relative.parts) - 1]  # This is `to` without `relative` at its end.
        program = WantedFile(path=f"{release}/{relative}", to=to, mode=0o755, policy=target.format)
        return program, WantedFile(
            path=release, to=top, policy="any", directory=True, keeps_symlinks=True, is_listed=True
        )
    if layout.link:
        relative = layout.executable.relative_to(layout.link)
        program = WantedFile(path=f"{release}/{relative}", to=to / relative, mode=0o755, policy=target.format)
        return program, WantedFile(path=release, to=to, policy="any", directory=True, is_listed=not layout.tool_link)
    alternatives = (*_built_places(path), f"{PROGRAMS_IN_IMAGE}/{layout.target}") if is_default else ()
    return (WantedFile(path=path, alternatives=alternatives, to=to, mode=0o755, policy=target.format),)


def _built_places(installed: str) -> tuple[str, ...]:
    """Return where `image build` may have put a file. For `/opt/app/lib/x`, an archive can have `lib/x` or `x`."""
    _root, *parts = PurePosixPath("/", installed).parts
    name = parts[-1]
    tails = ["/".join(parts[start:]) for start in range(len(parts))]
    in_release = [f"{RELEASE_IN_IMAGE}/{tail}" for tail in (*tails, f"bin/{name}", f"sbin/{name}")]
    return (*in_release, f"{PROGRAMS_IN_IMAGE}/{name}")


def _policy_like(installed: Path) -> Policy:
    """Require an ELF executable if the installed file is one, and otherwise accept anything."""
    with contextlib.suppress(OSError), view.seen(installed).open("rb") as file:
        if machine(file.read(HEADER_SIZE)):
            return "elf"
    return "any"
