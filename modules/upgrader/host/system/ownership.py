"""Finds the package that owns a target's program. The inventory needs this, so it imports nothing else of packages."""

from modules.upgrader.host.host import Host
from modules.upgrader.host.system.package_database import owners_of


def owner_of(host: Host) -> str:
    """Return the package that owns the program, or an empty string. On a simulated host, no package does."""
    owners = [] if host.layout.is_simulated else owners_of(host.layout.executable.resolve())
    return owners[0] if owners else ""


def foreign_owner(host: Host) -> str:
    """Return the package that owns a program which Beehive replaces as a file, or an empty string."""
    return "" if host.layout.packages or host.layout.link else owner_of(host)


def ownership_note(host: Host) -> str:
    """Return the warning for a program that Beehive would replace without its package manager, or an empty string."""
    owner = foreign_owner(host)
    if not owner:
        return ""
    names = ", ".join(dict.fromkeys((owner, *host.config.target.packages)))
    return (
        f"{host.layout.executable} belongs to the package {owner}, whose next version will overwrite it; set "
        f"`install: package` and `packages: [{names}]` in {host.layout.setting}"
    )
