"""A client writes numbered rows to a service with an SQLite database, through upgrades and every way back.

The judge knows no rule of Beehive: each row that the service has acknowledged must be in its database.
"""

import pytest

from tests.support.hosts import python
from tests.support.hosts.packages import give_job
from tests.support.hosts.writer import PROGRAM, V1, V2, V3, WriterHost
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.broker import put

pytestmark = pytest.mark.timeout(900)
PYTHON = f"{python.PREFIX}/bin/python3"
DATABASE, ACKNOWLEDGED = "/srv/disk/data/rows.db", "/root/acknowledged"
SERVICE = """#!{python}
import pathlib, socket, sqlite3, sys
if "--version" in sys.argv:
    sys.exit(print("{version}"))
database = sqlite3.connect("{database}", isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS rows (number INTEGER PRIMARY KEY)")
(schema,) = database.execute("PRAGMA user_version").fetchone()
if schema > {reads}:
    sys.exit("the schema is too new")
if schema < {writes}:
    database.executescript("BEGIN; ALTER TABLE rows ADD COLUMN note{writes}; PRAGMA user_version = {writes}; COMMIT")
if {crashes}:
    database.execute("DELETE FROM rows")
    sys.exit(1)
server = socket.create_server(("127.0.0.1", 7000))
pathlib.Path("/run/running").write_text("{version}")
while True:
    with server.accept()[0] as client:
        database.execute("INSERT INTO rows (number) VALUES (?)", (int(client.recv(20)),))
        client.send(b"stored")
"""
CLIENT = f"""#!{PYTHON}
import contextlib, socket, time
with open("{ACKNOWLEDGED}", "a", buffering=1) as log:
    while not time.sleep(0.05):
        number = time.time_ns()
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", 7000), 5) as service:
            service.send(b"%d" % number)
            if service.recv(6):
                print(number, file=log)
"""


def release(version, *, writes=0, reads=9, crashes=False):
    """Return a program that migrates the database to the schema `writes`, and starts with any up to `reads`."""
    return SERVICE.format(
        python=PYTHON, version=version, database=DATABASE, writes=writes, reads=reads, crashes=crashes
    )


class RowHost(WriterHost):
    def begin(self, program, disk="200M"):
        """Start the service and its client. The data and the backups share a disk of their own."""
        self.shell(
            f"mkdir -p /srv/disk /etc/kubeedge; mount -t tmpfs -o size={disk} none /srv/disk; "
            "mkdir /srv/disk/data /srv/disk/backups; mount --bind /srv/disk/backups /etc/kubeedge"
        )
        self.serve(program, database=DATABASE)
        put(self.machine.path("/root/client"), CLIENT).chmod(0o755)
        self.shell(f"touch {ACKNOWLEDGED}; systemd-run --quiet --unit=client /root/client")
        self.await_rows()

    def acknowledged(self):
        return set(self.shell(f"cat {ACKNOWLEDGED}").split("\n")[:-1])

    def await_rows(self):
        count = len(self.acknowledged())
        wait_until(lambda: len(self.acknowledged()) > count + 5, "more rows are stored", 60, seen=self.explain)

    def lost(self):
        """Wait until the service stores rows again, and return the acknowledged ones that its database lacks."""
        self.await_rows()
        acknowledged = self.acknowledged()
        query = f"import sqlite3; [print(n) for n, in sqlite3.connect('{DATABASE}').execute('SELECT number FROM rows')]"
        return acknowledged - set(self.machine.run(PYTHON, "-c", query).split())

    def upgrade_to(self, version, program):
        outcome = self.job(version, program)
        assert outcome.startswith("Upgrade True"), outcome
        self.await_rows()


@pytest.fixture
def host(forge):
    made = RowHost(forge)
    try:
        made.machine.boot()
        yield made
    finally:
        made.machine.remove()


def test_no_row_is_lost_until_a_person_asks_for_the_backups_data(host):
    host.begin(release(V1))
    host.upgrade_to(V2, release(V2, writes=1))

    outcome = host.job(V3, release(V3, writes=2, crashes=True))
    assert (outcome.startswith("RollBack True"), host.lost(), host.started()) == (True, set(), V2), outcome

    code, output = host.keadm("rollback", "edge", "--historical-version", V1)
    assert (code, host.lost(), host.started()) == (0, set(), V1), output

    of_today = host.acknowledged()
    give_job(host, V1, rollback=True, restores_data=True)
    outcome = host.outcome()
    assert outcome.startswith("Upgrade True"), outcome
    assert max(of_today, key=int) in host.lost()
    assert min(of_today, key=int) not in host.lost()


def test_host_returns_with_all_rows_if_the_old_version_cannot_read_the_migrated_schema(host):
    host.begin(release(V1, reads=0))
    host.upgrade_to(V2, release(V2, writes=1))

    code, output = host.keadm("rollback", "edge")
    assert (code, host.lost(), host.started()) == (1, set(), V2), output

    command = output.splitlines()[-1].partition("data: ")[2]
    assert command.endswith("--restore-data")
    host.shell(command)
    assert (bool(host.lost()), host.started()) == (True, V1)


def test_full_disk_refuses_the_backups_data_but_not_the_old_program(host):
    host.begin(release(V1))
    host.upgrade_to(V2, release(V2))
    grow = f"import sqlite3; sqlite3.connect('{DATABASE}', 30).execute('CREATE TABLE large AS SELECT zeroblob(2e7)')"
    host.machine.run(PYTHON, "-c", grow)
    host.shell("fallocate -l $(($(df -B1 --output=avail /srv/disk | tail -1) - 10000000)) /srv/disk/filler")

    code, output = host.keadm("rollback", "edge", "--restore-data")
    assert (code, "MB more free space" in output, host.lost(), host.started()) == (1, True, set(), V2), output

    code, output = host.keadm("rollback", "edge")
    assert (code, host.lost(), host.started()) == (0, set(), V1), output
    assert "no backup was made of the data: the disk is full" in output


@pytest.mark.exhaustive
def test_fallback_to_an_older_version_keeps_all_rows(host):
    host.begin(release(V1))
    breaks_later = release(V2).replace("server = ", "assert not pathlib.Path('/run/broken').exists()\nserver = ")
    host.upgrade_to(V2, breaks_later)
    host.shell("touch /run/broken")
    host.machine.kill_main("broker.service")

    outcome = host.job(V3, release(V3, crashes=True))

    assert (host.lost(), host.started()) == (set(), V1), outcome
    assert V1 in host.machine.path(PROGRAM).read_text()
