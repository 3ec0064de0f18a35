"""The target settings of a K3s agent."""

from modules.upgrader.config import Target

STATE = "/var/lib/rancher/k3s"
TARGET = Target(
    executable="/usr/local/bin/k3s",
    image_path="/bin/k3s",
    runs_from=(f"{STATE}/data/*/bin/k3s",),
    config="/etc/rancher/k3s/config.yaml",
    database="",
    service="k3s-agent",
    start=("{executable}", "agent", f"--state={{root}}{STATE}"),
)
