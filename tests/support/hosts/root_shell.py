"""A script that notes what it finds in a booted host, and the comparison with its run after a real login of root."""

from tests.support.hosts.machine import Machine
from tests.support.tools.waiting import wait_until

OBSERVE = "/usr/local/bin/observe"
"""The script. Its argument names its notes, its mount and its background process."""
_SCRIPT = """#!/bin/sh
mkdir -p /srv/$1/mount
cd /srv/$1
mount -t tmpfs none mount && touch mount/file
{
    umask; id; echo "$HOME $USER $LOGNAME $SHELL $LANG $SITE"; command -v site-tool
    grep -E '^(NoNewPrivs|Seccomp|Cap(Eff|Bnd)|SigBlk)' /proc/self/status
    readlink /proc/self/ns/mnt; cat /proc/self/oom_score_adj; ls /usr/lib/modules /proc/self/fd
    yes | head -1
} > notes 2>&1
(until [ -e stop ]; do echo running; sleep 0.2; done; echo stopping && touch stopped) &
"""


def prepare_observer(machine: Machine) -> None:
    """Put the script on the host's disk, with things for it to find."""
    files = {
        OBSERVE: _SCRIPT,
        "/opt/site/site-tool": "",
        "/usr/lib/modules/any": "",
        "/etc/environment": 'export SITE="north 7"\nPATH=/usr/sbin:/usr/bin:/opt/site\n',
        "/etc/default/locale": "LANG=C.utf8\n",
    }
    for place, text in files.items():
        machine.path(place).parent.mkdir(exist_ok=True)
        machine.path(place).write_text(text)
        machine.path(place).chmod(0o755)


def assert_like_root_shell(machine: Machine, *names: str, typed: str = f"{OBSERVE} login") -> None:
    """Require that these runs have found what a login finds, and that their mounts and processes have stayed."""
    as_getty = ("systemd-run", "--uid=root", "--property=Type=oneshot", "--property=IgnoreSIGPIPE=no")
    done = machine.try_run(*as_getty, "--unit=root-login", "su", "root", "-c", typed, timeout=300)
    assert done.returncode == 0, done.stderr + machine.journal("-u", "root-login")
    for name in names:
        assert machine.path(f"/srv/{name}/notes").read_text() == machine.path("/srv/login/notes").read_text(), (
            machine.try_run("diff", "/srv/login/notes", f"/srv/{name}/notes").stdout
        )
        machine.run("test", "-e", f"/srv/{name}/mount/file")
        machine.path(f"/srv/{name}/stop").touch()
        wait_until(machine.path(f"/srv/{name}/stopped").exists, f"the process that {name} has left still runs")
