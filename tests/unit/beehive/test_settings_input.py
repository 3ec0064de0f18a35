"""Settings as people write them are accepted, or refused with what to change."""

import pytest

from beehive.config import Duration, Source, load, read_file
from beehive.errors import ConfigError
from beehive.runtime.process import sections
from modules.registry import MODULES


def loaded(text):
    return load(sections(MODULES), Source("edge.yaml", text))


@pytest.mark.parametrize(
    ("text", "seconds"), [("1m30s", 90), ("1h30m", 5400), ("1.5h", 5400), (".5s", 0.5), ("1500us", 0.0015), ("0", 0)]
)
def test_duration_in_gos_spelling(text, seconds):
    assert Duration.parse(text) == pytest.approx(seconds)


def test_single_value_is_a_list_of_one_and_anchors_work():
    settings = loaded("edgehub: {servers: 'cloud.example:10000', heartbeat: &t 9s, connectTimeout: *t}")["edgehub"]
    assert (settings.servers, settings.connect_timeout) == (("cloud.example:10000",), 9)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_file_saved_on_windows(tmp_path, encoding):
    (tmp_path / "edge.yaml").write_bytes("upgrader:\r\n  soak: 7s\r\n".encode(encoding))
    assert loaded(read_file(tmp_path / "edge.yaml"))["upgrader"].soak == 7


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("edgehub: {servers: ['wss://cloud.example:10000']}", "is not host:port"),
        ("edgehub: {servers: 'a:1, b:1'}", "write one like [first, second]"),
        ("cloudhub: {advertise: ['https://cloud.example:10002']}", "leave out the scheme and the port"),
        ("cloudhub: {advertise: ['10.0.0.1:10002']}", "leave out the scheme and the port"),
        ("cloudhub: {websocket: {port: '10000'}}", "remove the quotes"),
        ("edgehub: {heartbeat: 0s}", "edgehub.heartbeat: must be more than 0"),
        ("upgrader: {images: {attempts: 0}}", "upgrader.images.attempts: must be more than 0"),
        ("upgrader: {limits: {reserveBytes: -1}}", "must not be negative"),
        ("upgrader: {soak: 999999d}", "100 years"),
        ("edgehub: {}\n---\nupgrader: {}", "a second document"),
    ],
)
def test_error_says_what_to_change(text, advice):
    with pytest.raises(ConfigError) as error:
        loaded(text)
    assert advice in str(error.value)
