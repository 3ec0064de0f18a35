"""A node that is a virtual machine: Debian 13 with its own kernel and cgroup v2. It needs no KVM."""

import json
import shutil
import subprocess
from pathlib import Path

from tests.support.cluster.network import GATEWAY
from tests.support.cluster.node import PAUSE
from tests.support.cluster.registry import HOSTS_FILE
from tests.support.hosts.root import base_image
from tests.support.servers import versions

ADDRESS, REPOSITORY = "192.0.2.100", "/srv/repository"
_PACKAGES = (
    *("systemd", "systemd-sysv", "dbus", "udev", "kmod", "ca-certificates", "iproute2", "iptables", "procps"),
    *("linux-image-cloud-amd64", "containerd", "containernetworking-plugins"),
)
_BRIDGE = {"type": "bridge", "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": "10.244.100.0/24"}}
_FILES = {
    "etc/resolv.conf": "",
    "etc/systemd/network/lan.network": f"[Match]\nName=eth0\n[Network]\nAddress={ADDRESS}/24\nGateway={GATEWAY}\n",
    "etc/cni/net.d/pods.conflist": json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [_BRIDGE]}),
    "etc/containerd/config.toml": f'version = 2\n[plugins."io.containerd.grpc.v1.cri"]\nsandbox_image = "{PAUSE}"\n',
    "etc/apt/sources.list": f"deb [trusted=yes] file:{REPOSITORY} ./\n",
    # The tests' shell. Only the cluster's own network reaches it, and ssh would be slow under emulation.
    "etc/systemd/system/shell.socket": "[Socket]\nListenStream=23\nAccept=yes\n[Install]\nWantedBy=sockets.target\n",
    "etc/systemd/system/shell@.service": "[Service]\nExecStart=-/bin/bash\nStandardInput=socket\nUser=root\n",
}
_CLIENT = f"exec 3<>/dev/tcp/{ADDRESS}/23 && cat >&3 && cat <&3"


class VirtualNode:
    """The machine. Its files are below `root` until it boots for the first time."""

    def __init__(self, cluster, name, packages=_PACKAGES, size="6G"):
        self.name, self._cluster = name, cluster
        self._disk = cluster.add_disk(base_image(packages, size, versions.VIRTUAL_MACHINE))
        self.root = self._disk.mount()
        self._kernel, self._initrd = (
            shutil.copy(next(self.root.glob(f"boot/{one}-*")), self._disk.directory)
            for one in ("vmlinuz", "initrd.img")
        )
        self._qemu = None
        for place, text in {**_FILES, "etc/hostname": name, "etc/hosts": f"{HOSTS_FILE}{ADDRESS} {name}\n"}.items():
            self.write(place, text)
        (self.root / "etc/ssl/certs").mkdir(parents=True, exist_ok=True)
        with (self.root / "etc/ssl/certs/ca-certificates.crt").open("a") as trusted:
            trusted.write(cluster.registry.ca_file.read_text())
        (self.root / "opt/cni").mkdir()
        (self.root / "opt/cni/bin").symlink_to("/usr/lib/cni")
        self.prepare("systemctl enable shell.socket systemd-networkd.service")
        cluster.network.shell(
            f"ip tuntap add vm mode tap; ip link set vm master lan up; ip route add 10.244.100.0/24 via {ADDRESS}"
        )

    def write(self, place, content):
        """Write text to a file, or copy a file, before the first boot."""
        path = self.root / place
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, Path):
            shutil.copy(content, path)
        else:
            path.write_text(content)

    def prepare(self, script):
        """Run commands on the disk before the first boot, at this machine's speed."""
        done = self._cluster.network.run("chroot", self.root, "sh", "-ec", script)
        assert done.returncode == 0, done.stdout + done.stderr

    def boot(self, options=""):
        """Without random addresses, qemu can reuse its translation of a program, which more than doubles its speed."""
        self._disk.unmount()
        self._qemu = self._cluster.network.start(
            self.name, "qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-m", "3G", "-nodefaults",
            "-display", "none", "-serial", "stdio", "-kernel", self._kernel, "-initrd", self._initrd,
            "-append", f"root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off norandmaps quiet {options}",
            "-drive", f"file={self._disk.disk},format=raw,if=virtio",
            "-netdev", "tap,id=lan,ifname=vm,script=no,downscript=no", "-device", "virtio-net-pci,netdev=lan,romfile=",
        )  # fmt: skip
        self._qemu.wait_ready(lambda: self.succeeds("true"), 600)

    def console(self):
        """Return what the console has shown. Unlike a command, this costs the machine nothing."""
        return (self._cluster.directory / f"{self.name}.log").read_text(errors="replace")

    def pull_the_plug(self):
        self._qemu.kill()

    def _run(self, script, seconds):
        text = f"(set -e\n{script}\n) </dev/null 2>&1; printf '\\n%s' $?; exit\n"
        try:
            done = self._cluster.network.run("bash", "-c", _CLIENT, stdin=text, timeout=seconds)
        except subprocess.TimeoutExpired:
            return False, "no response"
        printed, _, code = done.stdout.rpartition("\n")
        return code == "0", printed + done.stderr

    def succeeds(self, script):
        return self._run(script, 60)[0]

    def type(self, script):
        """Run commands as root, and return all that they printed. Each must succeed."""
        succeeded, printed = self._run(script, 600)
        assert succeeded, f"{script}\n{printed}"
        return printed.strip()

    def add_package(self, name, version, programs, postinst=""):
        """Put a deb with these programs into the machine's repository."""
        fields = f"Package: {name}\nVersion: {version}-1\nArchitecture: amd64\nMaintainer: nobody\nDescription: test\n"
        self.write("srv/tree/DEBIAN/control", fields)
        self.write("srv/tree/DEBIAN/postinst", f"#!/bin/sh\n{postinst}\n")
        for program in programs:
            self.write(f"srv/tree/usr/bin/{program.name}", program)
        self.prepare(
            f"mkdir -p {REPOSITORY}; cd {REPOSITORY}; f={name}_{version}.deb; chmod -R 755 ../tree\n"
            "dpkg-deb -Znone --build ../tree $f; rm -r ../tree\n"
            '{ dpkg-deb -f $f; printf "Filename: ./$f\\nSize: %s\\nSHA256: %.64s\\n\\n" '
            '$(stat -c %s $f) "$(sha256sum < $f)"; } >> Packages'
        )
