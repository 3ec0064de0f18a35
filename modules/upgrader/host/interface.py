"""What the installer, the doctor and `beehive image` may use of a host, so that they see it as the agent does."""

from modules.upgrader.host.application import libraries, recipes
from modules.upgrader.host.application.contents import PROJECT_FILES
from modules.upgrader.host.backups import restorable
from modules.upgrader.host.files import Files, read_json
from modules.upgrader.host.health.agent_probe import agent_link
from modules.upgrader.host.health.preflight import check_target
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import edgecore_start
from modules.upgrader.host.kubernetes.certificates import find_certificates
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.lock import UNINSTALL, Busy, Holder, current_holder, take_lock
from modules.upgrader.host.names import checked_name
from modules.upgrader.host.program import selinux
from modules.upgrader.host.program.target import is_agent_tree
from modules.upgrader.host.program.tree import digest_of_tree, walk
from modules.upgrader.host.program.version_probe import USUAL_ARGUMENTS, guess_arguments, version_of
from modules.upgrader.host.services import guard_unit
from modules.upgrader.host.services.boot_order import own_drop_ins
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT, Service
from modules.upgrader.host.services.systemctl_show import read_status
from modules.upgrader.host.system.shared_files import shared_paths_of

__all__ = [
    "COMMAND_ENVIRONMENT",
    "PROJECT_FILES",
    "UNINSTALL",
    "USUAL_ARGUMENTS",
    "Busy",
    "Files",
    "Holder",
    "Host",
    "Layout",
    "Service",
    "agent_link",
    "check_target",
    "checked_name",
    "current_holder",
    "digest_of_tree",
    "edgecore_start",
    "find_certificates",
    "guard_unit",
    "guess_arguments",
    "is_agent_tree",
    "libraries",
    "own_drop_ins",
    "read_json",
    "read_status",
    "recipes",
    "restorable",
    "selinux",
    "shared_paths_of",
    "take_lock",
    "version_of",
    "walk",
]
