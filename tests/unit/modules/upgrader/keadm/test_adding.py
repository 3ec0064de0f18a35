"""What `keadm targets --add` proposes for a running service, and which flags it takes."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest

from beehive import config as configuration
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.config import Config, NamedTarget, Probe
from modules.upgrader.host.health.probes import Prober, spec_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.service import Unit
from modules.upgrader.host.system import shared_files
from modules.upgrader.keadm import main
from modules.upgrader.keadm.adding import own_paths, proposal
from modules.upgrader.keadm.adding.command import _recipe_for, _save
from modules.upgrader.keadm.adding.findings import Report
from modules.upgrader.keadm.adding.running import RunningService, why_unsupported
from modules.upgrader.targets import Targets
from tests.support.upgrader.broker import put

KUBECONFIG = "apiVersion: v1\nclusters: []\ncontexts: []\nkind: Config\n"


@pytest.fixture
def top(tmp_path, monkeypatch):
    """A directory that many programs share, as /opt is."""
    monkeypatch.setattr(own_paths, "_NOT_DATA", ())  # It has the temporary directory.
    common = {str(path) for path in (tmp_path, *tmp_path.parents)}
    monkeypatch.setattr(shared_files, "_COMMON_DIRECTORIES", shared_files._COMMON_DIRECTORIES | common)
    return tmp_path


def service(directory, command, process="", **more):
    words = tuple(command.split())
    if "binary" not in more:
        more["binary"] = put(directory / words[0])
    process_command = tuple(process.split()) or words
    return RunningService(
        name="broker", command=words, process_command=process_command, directories=(directory,), **more
    )


def propose(running):
    report = Report()
    entry = proposal.propose(running, report)
    data = proposal.find_data([running], entry, report)
    return proposal.with_kept_paths(running, entry, data, report), data, report


def test_configuration_and_data_leave_out_the_program_logs_and_certificates(top):
    config, _, *written = (put(top / name) for name in ("a.toml", "a.pem", "store/wal/1", "logs/a.log"))
    database = put(top / "a.db", b"SQLite format 3\0")
    running = service(top, "broker --file=a.toml --tls-config a.pem --dir store", written=(*written, database))
    entry, data, report = propose(running)
    assert entry == NamedTarget(executable=str(top / "broker"), config=str(config))
    assert data == [top / "store", database]
    assert report.doubts == []
    assert report.statements == [
        f"{top}/broker is the program: the main process runs it.",
        f"{top}/a.pem is left out: a rollback must not bring back an expired certificate.",
        f"{top}/a.toml is configuration: the command names it.",
        f"{top}/store is data: the command names it.",
        f"{top}/a.db is data: the service has it open.",
    ]


def test_store_is_proposed_whole_from_the_configuration(top):
    put(top / "a.conf", f'jetstream {{ store_dir: "{top}/queues" }}\n# data_dir: {top}/old\n')
    put(top / "old/1")
    message_block = put(top / "queues/jetstream/streams/orders/msgs/1.blk")
    _, data, report = propose(service(top, "server -c a.conf", written=(message_block,)))
    assert (data, report.doubts) == ([top / "queues"], [])


def test_store_is_proposed_whole_from_the_directory_with_the_services_name(top):
    message_block = put(top / "volume/broker/jetstream/streams/orders/msgs/1.blk")
    assert propose(service(top, "server", written=(message_block,)))[1] == [top / "volume/broker"]


def test_part_of_a_store_is_not_proposed(top):
    written = put(top / "wal/1"), put(top / "volume/streams/orders/msgs/1.blk")
    _, data, report = propose(service(top, "server --wal=wal", written=written))
    assert data == []
    assert "nothing shows where that store begins" in report.doubts[0]


def test_shared_files_are_not_proposed(top):
    put(top / "access.yaml", KUBECONFIG)
    site = put(top / "site.yaml")
    command = f"server --ca-config /etc/ssl --names=/etc/hosts --kubeconfig access.yaml --config {site} /etc/issue"
    entry, data, report = propose(service(top, command, named_by_others={str(site): "router"}))
    assert (entry.config, entry.files, data) == (None, None, [])
    left_out = {line.partition(" is left out: ")[0] for line in report.statements if " is left out: " in line}
    assert left_out == {"/etc/ssl", "/etc/hosts", "/etc/issue", f"{top}/access.yaml", str(site)}


def test_directory_of_the_host_is_the_own_of_the_service_with_its_name():
    assert shared_files.why_shared(Path("/etc/docker/daemon.json"), ["docker"], Path("/opt/dockerd")) is None
    assert shared_files.why_shared(Path("/etc/docker/daemon.json"), ["broker"], Path("/opt/broker"))


def test_script_whose_process_has_another_title_is_known_by_its_interpreter(top):
    script = put(top / "server.js")
    entry, _, report = propose(service(top, "node server.js", "broker: worker"))
    assert entry == NamedTarget(executable=str(script), format="any", runs_from=(str(top / "node"),))
    assert report.doubts == []


def test_script_among_other_code_in_a_shared_directory_is_not_ready(top):
    put(top / "index.js")
    put(top / "lib/routes.js")
    entry, _, report = propose(service(top, "node index.js"))
    assert entry.directory is None
    assert f"may load other files, such as {top}/lib/routes.js" in report.doubts[0]


def test_project_is_the_application_without_its_settings_and_data(top):
    names = ("index.js", "lib/routes.js", "package.json", "package-lock.json", "settings.json", "db/1", "logs/today")
    *_, settings, record, log = (put(top / "shop" / name) for name in names)
    running = service(top / "shop", "node index.js", binary=put(top / "node"), written=(record, log))
    entry, data, report = propose(running)
    assert (entry.directory, entry.executable) == (f"{top}/shop", f"{top}/shop/index.js")
    assert (entry.config, entry.files, data) == (str(settings), None, [top / "shop/db"])
    assert (entry.exclude, report.doubts) == ((f"{top}/shop/db", f"{top}/shop/logs"), [])


def test_settings_that_may_be_code_are_a_doubt(top):
    for name in ("index.js", "package.json", "config/routes.js"):
        put(top / "shop" / name)
    entry, _, report = propose(service(top / "shop", "node index.js", binary=put(top / "node")))
    assert entry.config is None
    assert "may be your settings or the application's code" in report.doubts[0]


def test_launcher_that_env_finds_leads_to_the_project_with_its_dependencies(top):
    for name in ("package.json", "node_modules/red/package.json"):
        put(top / "flows" / name)
    launcher = put(top / "flows/node_modules/red/bin/red", "#!/bin/sh")
    launcher.chmod(0o755)
    (top / "red").symlink_to(launcher)
    running = service(top, "/usr/bin/env red", "red", binary=put(top / "node"), environment={"PATH": str(top)})
    entry = propose(running)[0]
    assert (entry.directory, entry.executable) == (f"{top}/flows", str(launcher))


def test_application_server_is_never_the_target(top):
    put(top / "shop/venv/pyvenv.cfg")
    put(top / "shop/venv/lib/python3.11/site-packages/flask/__init__.py")
    put(top / "shop/venv/bin/gunicorn", "#!python")
    module, python = put(top / "shop/store/wsgi.py"), put(top / "python3.11")
    command = "venv/bin/gunicorn -b localhost:8000 store.wsgi:app"
    entry = propose(service(top / "shop", command, f"python {command}", binary=python))[0]
    assert (entry.directory, entry.executable, entry.version_args) == (f"{top}/shop", str(module), ())
    with pytest.raises(RejectedError, match="does not show which application it loads"):
        propose(service(top / "shop", "venv/bin/gunicorn", "python venv/bin/gunicorn", binary=python))


def test_binary_with_its_own_libraries_is_a_directory(top):
    library = put(top / "db/lib/libdb.so.5")
    assert propose(service(top / "db", "bin/server"))[0].directory is None
    assert propose(service(top / "db", "bin/server", loaded=(library,)))[0].directory == f"{top}/db"


def test_interpreter_is_never_the_target(top):
    put(top / "input.txt")
    with pytest.raises(RejectedError, match="names no script or archive"):
        propose(service(top, "python3.11 -m broker input.txt"))


@pytest.mark.parametrize(
    ("unit", "shown", "has_process", "problem"),
    [
        (Unit(starts="/usr/bin/docker", kind="oneshot"), {"ActiveState": "active"}, False, "Compose projects cannot"),
        (Unit(starts="/usr/bin/docker-compose"), {"ActiveState": "active"}, True, "Compose projects cannot"),
        (Unit(kind="oneshot"), {"TriggeredBy": "report.timer"}, False, "a job that report.timer starts"),
        (Unit(kind="oneshot"), {"ActiveState": "active"}, False, "Type=oneshot"),
        (Unit(kind="forking"), {"ActiveState": "active"}, False, "is active, but has no main process"),
        (Unit(), {"ActiveState": "inactive"}, False, "systemctl start report"),
    ],
)
def test_unit_that_cannot_be_a_target_is_explained(unit, shown, has_process, problem):
    assert problem in why_unsupported("report", unit, shown, has_process=has_process)


def test_running_service_that_a_timer_also_starts_is_supported():
    assert why_unsupported("report", Unit(), {"TriggeredBy": "report.timer"}, has_process=True) is None


@pytest.fixture
def web():
    """A web server that answers each path with its status in `statuses`, and any other with 404."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(server.statuses.get(self.path, 404))
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def proposed_probes(port):
    found = RunningService(name="a", binary=Path(), command=("a", str(port)), listeners=(("127.0.0.1", port),))
    return proposal.find_probes(found, Prober(0.0))


@pytest.mark.parametrize("path", ["/", "/healthz"])
def test_proposed_probe_fails_a_release_that_answers_every_request_with_500(web, path):
    web.statuses = {path: 200}
    (probe,) = proposed_probes(web.server_port)

    web.statuses = {path: 500}

    with pytest.raises(UnavailableError, match="HTTP 500"):
        Prober(0.0)(spec_of(probe))


@pytest.mark.parametrize("status", [401, 404, 500])
def test_port_that_does_not_answer_http_well_gets_a_tcp_probe(web, status):
    web.statuses = {"/": status}

    assert proposed_probes(web.server_port) == (Probe(tcp=f"127.0.0.1:{web.server_port}"),)


def test_port_that_the_kernel_chose_is_not_probed():
    found = RunningService(name="a", binary=Path(), command=("a", "-p50051"), listeners=(("::1", 50051), ("::", 41000)))
    assert [probe.tcp for probe in proposal.possible_probes(found)] == ["[::1]:50051"]


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ("--yes", "need --add UNIT"),
        ("--add a --allow a=registry.example/a", "without TARGET="),
        ("--add a --allow registry.example/a:v1", "without a scheme or a tag"),
    ],
)
def test_usage(tmp_path, capsys, words, problem):
    assert main(["targets", "--root", str(tmp_path), *words.split()]) == 2
    assert problem in capsys.readouterr().err


@pytest.mark.parametrize(
    ("last_line", "program"),
    [
        ('exec /usr/bin/env node ${OPTIONS} "${SCRIPT_PATH}"/../red.js ${ARGS}', "red.js"),
        ('exec node "$(dirname "$0")/../red.js" "$@"', "red.js"),
        ("exec node TOP/red.js", "red.js"),
        ("exec node $HERE/absent.js", "bin/start"),
        ("# exec node TOP/red.js", "bin/start"),
        ("exec node --require TOP/trace.js TOP/red.js", "bin/start"),
    ],
)
def test_program_is_the_one_script_that_a_launcher_executes(top, last_line, program):
    for name in ("package.json", "red.js", "trace.js"):
        put(top / "flows" / name)
    launcher = put(top / "flows/bin/start", f"#!/bin/sh\n{last_line.replace('TOP', f'{top}/flows')}\n")
    entry = propose(service(top, str(launcher), "red", binary=put(top / "node")))[0]
    assert (entry.directory, entry.executable) == (f"{top}/flows", f"{top}/flows/{program}")


@pytest.mark.parametrize(("parent", "doubts"), [("node_modules", 0), ("apps", 1)])
def test_file_named_like_settings_is_code_in_a_package_of_npm(top, parent, doubts):
    for name in ("package.json", "red.js", "settings.js"):
        put(top / parent / "node-red" / name)
    entry, _, report = propose(service(top, f"node {parent}/node-red/red.js"))
    assert entry.directory == f"{top}/{parent}/node-red"
    assert len(report.doubts) == doubts


def test_erlangs_virtual_machine_is_not_the_program(top):
    launcher = put(top / "queue/sbin/queue-server", "#!/bin/sh\nexec erl -s queue boot\n")
    put(top / "queue/plugins/queue-1.0/ebin/queue.beam")
    put(top / "vm.args")
    machine = put(top / "erlang/bin/beam.smp")
    process = f"{machine} -root {top}/erlang -args_file vm.args"
    entry, data, report = propose(service(top, str(launcher), process, binary=machine))
    assert data == [], "a rollback must not rewind the interpreter"
    assert (entry.directory, entry.executable) == (f"{top}/queue", str(launcher))
    assert (entry.runs_from, entry.version_args) == ((str(machine),), ())
    assert report.doubts == []


@pytest.mark.parametrize(("program", "doubts"), [("other/bin/machine", 1), ("queue/libexec/queue", 0)])
def test_program_outside_its_launchers_application_may_be_an_unknown_interpreter(top, program, doubts):
    launcher = put(top / "queue/bin/start", "#!/bin/sh\n")
    binary = put(top / program)
    assert len(propose(service(top, str(launcher), str(binary), binary=binary))[2].doubts) == doubts


def test_temporary_directory_of_an_application_is_not_its_data(top):
    for name in ("shop/package.json", "shop/index.js", "shop/temp/upload", "shop/store/orders"):
        put(top / name)
    assert propose(service(top, "node shop/index.js --tmp=shop/temp --store=shop/store"))[1] == [top / "shop/store"]


def test_data_is_in_the_users_home_under_the_name_of_the_application(top, monkeypatch):
    for name in ("node-red/package.json", "node-red/red.js", "pi/.node-red/flows.json", "pi/.ssh/config"):
        put(top / name)
    monkeypatch.setattr(own_paths.pwd, "getpwnam", lambda user: SimpleNamespace(pw_dir=top / user))
    running = service(top, "node node-red/red.js", unit=Unit(user="pi"))
    assert propose(running)[1] == [top / "pi/.node-red"]


def test_environment_of_a_launcher_is_the_directory(top):
    put(top / "station/pyvenv.cfg")
    put(top / "station/lib/python3.11/site-packages/station-5.0.dist-info/RECORD", "../../../bin/stationd,,")
    launcher = put(top / "station/bin/stationd", "#!python")

    entry = propose(service(top, f"python3 {launcher}"))[0]

    assert entry == NamedTarget(directory=f"{top}/station", executable=str(launcher), format="any")
    assert _recipe_for(top / "station", "bin/stationd").commands.endswith("pip install --no-compile station==5.0")


def test_settings_that_the_unit_names_below_a_link_are_the_users(top):
    for name in ("bin/broker", "conf/broker.conf", "conf/broker.key"):
        put(top / "broker-1.0" / name)
    (top / "broker").symlink_to("broker-1.0")

    entry = propose(service(top, "broker/bin/broker -c broker/conf/broker.conf --key broker/conf/broker.key"))[0]

    assert entry.link == f"{top}/broker"
    assert entry.config == f"{top}/broker/conf/broker.conf"
    assert entry.exclude == (f"{top}/broker/conf/broker.key",)


def test_logs_below_a_link_are_excluded(top):
    log = put(top / "broker-1.0/logs/today")
    (top / "broker").symlink_to("broker-1.0")

    assert propose(service(top, "broker/bin/broker", written=(log,)))[0].exclude == (f"{top}/broker/logs",)


def test_directory_is_no_store_just_because_the_services_user_owns_it(top, monkeypatch):
    index = put(top / ".local/state/broker/index/1")
    monkeypatch.setattr(Path, "owner", lambda _: "pi")

    data = propose(service(top, "server", unit=Unit(user="pi"), written=(index,)))[1]

    assert data == [top / ".local/state/broker"]


@pytest.mark.parametrize("config_files", [("/etc/broker.conf",), None])
def test_saved_target_has_its_own_settings_files_and_not_those_of_an_earlier_note(tmp_path, config_files):
    put(tmp_path / "etc/beehive/config-files/broker.json", '["/srv/data"]')
    entry = NamedTarget(executable="/opt/broker", files=("/etc/broker.conf", "/srv/data"), config_files=config_files)
    file = tmp_path / "edge.yaml.d/target-broker.yml"

    _save(Host(Config(root=str(tmp_path), service_manager="process")), file, "broker", entry)

    source = configuration.Source(text=file.read_text(), flags={"upgrader.root": str(tmp_path)})
    saved = configuration.load({"upgrader": Config}, source)["upgrader"]
    assert Targets(saved).entry("broker") == entry
