"""What a user has written down either works, or is named by `config check`, `edge doctor` and the agent's log."""

import json

import pytest
import yaml

from beehive.config import load
from beehive.environment import Environment
from beehive.runtime.process import sections
from beehive_cli.root import run
from beehive_cli.serve import command as serve
from modules.registry import MODULES
from modules.upgrader.keadm import cli
from tests import TOP

SIGNED = "upgrader: {images: {signatures: {registry.example/broker: [/key]}}}"


@pytest.fixture
def settings(tmp_path):
    """Return a function that adds a drop-in to the settings of a host that has only the target `broker`."""
    (tmp_path / "broker").touch()
    (tmp_path / "edge.yaml.d").mkdir()
    upgrader = {
        "root": str(tmp_path),
        "serviceManager": "process",
        "images": {"registry": False, "containerd": False, "requireDigest": False},
        "targets": {"broker": {"executable": "/broker", "allow": ["registry.example/broker"]}},
    }
    own = {"runtime": {"data": str(tmp_path)}, "edgehub": {"identity": str(tmp_path)}, "upgrader": upgrader}
    (tmp_path / "edge.yaml").write_text(yaml.safe_dump(own | {"control": {"socket": str(tmp_path / "s")}}))

    def add(text, name="more.yaml"):
        (tmp_path / "edge.yaml.d" / name).write_text(text)
        return str(tmp_path / "edge.yaml")

    return add


def of_broker(text):
    return f"{{targets: {{broker: {{{text}}}}}}}"


@pytest.mark.parametrize(
    ("upgrader", "named"),
    [
        ("{target: {probes: [{tcp: 'localhost:1'}]}}", "target.probes"),
        ("{target: {hooks: {beforeStop: [{run: [park, hunter2]}]}}}", "target.hooks"),
        ("{target: {configFields: []}}", "target.configFields"),
        ("{images: {allow: [registry.example/broker]}}", "images.allow"),
        ("{images: {requireDigest: true}}", "images.requireDigest in edge.yaml.d/more.yaml"),
        ("{images: {signatures: {registry.example/brokr: [/key]}}}", "images.signatures[registry.example/brokr]"),
        ("{images: {signatures: {registry.example/*/*: [/key]}}}", "images.signatures[registry.example/*/*]"),
        ("{images: {insecureHosts: ['http://u:hunter2@registry.example']}}", "images.insecureHosts[0]"),
        ("{images: {mirrors: [{host: a.example, onlyFor: docker.io/library}]}}", "images.mirrors[0]"),
        ("{images: {mirrors: [{host: a.example, onlyfor: docker.io}]}}", "images.mirrors[0].onlyfor"),
        ("{providers: {mine: {run: [x], timout: 1s}}}", "providers.mine.timout"),
        ("{defaultTarget: k3s}", "defaultTarget"),
        ("{targets: {k3s: {soak: 5m}}}", "targets.k3s"),
        ("{targets: {b: {executable: /broker, allow: ['a.example/b:v1']}}}", "targets.b.allow[0]"),
        ("{targets: {b: {executable: /broker, allow: [mosquitto]}}}", "targets.b.allow[0]"),
        (of_broker("probes: [{tcp: 'localhost:1', timeoutSeconds: 9}]"), "targets.broker.probes[0].timeoutSeconds"),
        (of_broker("probes: [{defaults: true}]"), "targets.broker.probes[0]"),
        *(
            (of_broker(text), f"targets.broker.{text.partition(':')[0]}")
            for text in (
                *("packages: [broker]", "requireRollbackPackages: false", "patches: /p", "toolLink: /t"),
                *("ignorePreflightErrors: [Swap]", "serverUrl: 'https://a'", "imagesDir: /i", "configFields: [port]"),
            )
        ),
    ],
)
def test_setting_without_an_effect_is_named_and_changes_no_exit_code(settings, capsys, upgrader, named):
    assert run(["config", "check", settings(f"upgrader: {upgrader}")]) == 0
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith(f"Warning: upgrader.{named} has no effect: ")
    assert "hunter2" not in line


@pytest.mark.parametrize(
    "upgrader",
    [
        "{images: {requireDigest: false, signatures: {'**': [/key], registry.example/*: [/key]}}}",
        "{targets: {b: {executable: /broker, allow: ['**', '*/b', 'a.example:*/**', kubeedge/*, 'localhost:5/b']}}}",
        "{targets: {b: {executable: /broker, allow: [a.example/*/b]}}, images: {signatures: {a.example/a/*: [/k]}}}",
        "{targets: {broker: {images: ['a.example/b:{tag}']}}, images: {signatures: {a.example/b: [/key]}}}",
        "{targets: {kubelet: {enabled: false}}, cloud: {patience: 1s}}",
        of_broker("install: package, packages: [broker], configFields: []"),
    ],
)
def test_setting_with_an_effect_causes_no_warning(settings, capsys, upgrader):
    assert (run(["config", "check", settings(f"upgrader: {upgrader}")]), capsys.readouterr().err) == (0, "")


@pytest.mark.parametrize("name", ["edge.yaml", "cloud.yaml"])
def test_shipped_settings_cause_no_warning(capsys, name):
    assert (run(["config", "check", str(TOP / "configs" / name)]), capsys.readouterr().err) == (0, "")


def test_group_that_was_not_switched_on_is_named(settings, capsys):
    run(["config", "check", settings("cloudhub: {mirror: {allow: [a.example/b]}}")])
    assert "cloudhub.mirror has no effect" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["keys.conf", "keys.YAML", ".keys.yaml", "keys.yaml.txt", "../edge.yml"])
def test_file_that_is_not_read_is_named(settings, capsys, name):
    assert run(["config", "check", settings(SIGNED, name)]) == 0
    assert f"{name.removeprefix('../')} is not read" in capsys.readouterr().err


@pytest.mark.parametrize(
    "text", ["a:\n\tb", "upgrader: {saok: 1s}", "- a", "upgrader: {targets: {b: {soak: 1s}}}", None]
)
def test_yml_file_is_read_and_only_an_invalid_one_is_left_out(settings, capsys, tmp_path, text):
    """Each text is an invalid file. None stands for a symlink that leads nowhere."""
    file = settings(SIGNED, "signatures.yml")
    for name in ("a.yml", "z.yml"):
        settings(text, name) if text else (tmp_path / "edge.yaml.d" / name).symlink_to("absent")
    source = serve.read(file, {})
    assert list(load(sections(MODULES), source)["upgrader"].images.signatures) == ["registry.example/broker"]
    assert sorted(one.name for one in source.invalid) == ["edge.yaml.d/a.yml", "edge.yaml.d/z.yml"]
    assert run(["config", "check", file]) == 78
    assert "edge.yaml.d/a.yml" in capsys.readouterr().err
    assert cli.run(["targets", "--settings", file]) == 0


@pytest.mark.parametrize("text", ["- a", "upgrader: none", "upgrader: {images: []}"])
def test_misshapen_file_is_named_and_hides_no_earlier_one(settings, capsys, text):
    settings(SIGNED, "a.yaml")
    file = settings(text, "b.yaml")
    assert load(sections(MODULES), serve.read(file, {}))["upgrader"].images.signatures
    assert run(["config", "check", file]) == 0
    assert "edge.yaml.d/b.yaml has no effect" in capsys.readouterr().err


def test_doctor_and_the_agent_say_the_same(settings, capsys, caplog, monkeypatch):
    settings("upgrader: {saok: 1s}", "a.yml")
    file = settings(f"upgrader: {of_broker('packages: [broker]')}")
    run(["edge", "doctor", "--config", file, "-o", "json"])
    found = [one for one in json.loads(capsys.readouterr().out)["findings"] if one["check"] == "settings"]
    assert [one["level"] for one in found] == ["error", "warning"]

    def start(registry, _mode, source, _only, *, trace, arrange):
        loaded = load(sections(registry), source)
        (spec,) = (one for one in arrange(loaded) if one.name == "upgrader")
        assert spec.edge(loaded["upgrader"], Environment(), None)._invalid == source.invalid

    monkeypatch.setattr(serve.process, "run", start)
    serve.serve("edge", file, (), {}, trace=False)
    assert caplog.messages == [one["message"] for one in found]


@pytest.mark.parametrize(
    ("text", "path"),
    [
        ("upgrader: " + of_broker("files: [/a], files: [/b]"), "upgrader.targets.broker.files"),
        ("upgrader: " + of_broker("probes: [{tcp: 'a:1', tcp: 'a:2'}]"), "upgrader.targets.broker.probes[0].tcp"),
        ("upgrader: " + of_broker("files: [! /a]"), "upgrader.targets.broker.files[0]"),
        ("upgrader: {targets: {broker: {files: [/a]}, broker: {}}}", "upgrader.targets.broker"),
        ("upgrader: {soak: 1s}\nupgrader: {soak: 2s}", "upgrader"),
    ],
)
def test_what_yaml_drops_is_an_error_that_stops_upgrades_but_not_the_agent(settings, capsys, text, path):
    file = settings(text)
    assert "broker" in load(sections(MODULES), serve.read(file, {}))["upgrader"].targets
    assert run(["config", "check", file]) == 78
    assert path in capsys.readouterr().err
    assert cli.run(["upgrade", "edge", "--target", "broker", "--toVersion", "v2.0.0", "--settings", file]) == 1
    assert f"{path} in edge.yaml.d/more.yaml" in capsys.readouterr().err


def test_doctor_names_a_key_that_the_installers_file_has_twice(settings, tmp_path, capsys):
    (tmp_path / "etc/beehive").mkdir(parents=True)
    twice = of_broker("executable: /broker, files: [/a], files: [/b]")
    (tmp_path / "etc/beehive/targets.yaml").write_text(f"upgrader: {twice}")
    assert run(["edge", "doctor", "--config", settings(""), "-o", "json"]) == 1
    assert "upgrader.targets.broker.files: is set twice" in capsys.readouterr().out


def test_channel_that_is_given_twice_is_an_error(settings, capsys):
    file = settings("rollout: {channels: {a: 'https://a.example', a: 'https://b.example'}}")
    assert run(["config", "check", file]) == 78
    assert "is set twice" in capsys.readouterr().err
