"""The files in FILE.d supply the settings that FILE leaves out."""

from pathlib import Path

import pytest

from beehive.config import load, read_source, text_of, where
from beehive.errors import ConfigError
from beehive.runtime.process import sections
from beehive_cli.root import run
from modules.registry import MODULES
from modules.upgrader.keadm import cli


def written(directory: Path, own: str, **drop_ins: str) -> Path:
    (directory / "edge.yaml.d").mkdir()
    for name, text in drop_ins.items():
        (directory / "edge.yaml.d" / f"{name}.yaml").write_text(text)
    (directory / "edge.yaml").write_text(own)
    return directory / "edge.yaml"


def test_file_outranks_its_drop_ins_setting_by_setting(tmp_path: Path) -> None:
    file = written(
        tmp_path,
        "upgrader:\n  soak: 1s\n  images:\n  targets: {kubelet: {allow: [own.example/kubelet]}}",
        a="upgrader: {soak: 2s, startTimeout: 2s, stopTimeout: 2s, images: {requireDigest: true}}",
        b="upgrader: {startTimeout: 3s, targets: {kubelet: {allow: [a.example/x], soak: 3s}}}\nedgehub: {proxy: p:1}",
    )
    (tmp_path / "edge.yaml.d/c.yaml.bak").write_text("not: read")
    source = read_source(file)
    upgrader = load(sections(MODULES), source)["upgrader"]
    assert (upgrader.soak, upgrader.start_timeout, upgrader.stop_timeout) == (1, 3, 2)
    assert upgrader.images.require_digest, "an empty group in the file hides nothing"
    assert (upgrader.targets["kubelet"].allow, upgrader.targets["kubelet"].soak) == (("own.example/kubelet",), 3)
    assert text_of(source, "edgehub.proxy") == "p:1"
    assert where(sections(MODULES), source, "upgrader.soak") == "line 2"
    assert where(sections(MODULES), source, "edgehub.proxy") == "edge.yaml.d/b.yaml line 2"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("upgrader:\n  saok: 1s", "edge.yaml.d/a.yaml line 2 upgrader.saok: no such setting; did you mean soak?"),
        ("upgrader:\n\tsoak: 1s", "edge.yaml.d/a.yaml line 2 not YAML"),
    ],
)
def test_problem_names_the_drop_in(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(ConfigError) as caught:
        load(sections(MODULES), read_source(written(tmp_path, "upgrader: {soak: 1s}", a=text)))
    assert message in str(caught.value)


def test_commands_and_keadm_read_drop_ins(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = str(written(tmp_path, "", a="upgrader: {soak: never}"))
    assert (run(["config", "check", file]), cli.run(["targets", "--settings", file])) == (78, 78)
    assert capsys.readouterr().err.count("edge.yaml.d/a.yaml line 1 upgrader.soak") == 2
