"""Today's code reads all that a release stored or sent, and the previous release reads what today's writes."""

import base64
import json
import subprocess

import msgspec
import pytest

from beehive.api.nodes.node import Node
from beehive.api.v1alpha1.convert import converted
from beehive.environment import from_rfc3339
from tests.compat import formats, frames
from tests.compat.converted import converted as in_todays_shape
from tests.compat.internals import internal
from tests.compat.released import FIRST, PREVIOUS, RELEASES, MissingCommitError, Released


def secret(release, name):
    (found,) = (one for one in release.recorded("cluster/secrets.json")["items"] if one["metadata"]["name"] == name)
    return {key: base64.b64decode(value) for key, value in found["data"].items()}


def recorded_at(release):
    """Return a time soon after the recording."""
    job = release.recorded("cluster/job-succeeded.v1alpha2.json")
    return from_rfc3339(job["metadata"]["creationTimestamp"]) + 3600


IDENTITY = "disk/rolled-back/etc/beehive/pki"
SAMPLES = [(release, path.stem) for release in RELEASES for path in sorted(release.golden.glob("samples/*.json"))]
NEVER_SENT = "down-send-snapshot"
"""A recorded frame of a type that no release has sent, and that no longer exists."""
FRAMES = [(release, name) for release in RELEASES for name in release.recorded("wire.json") if name != NEVER_SENT]


@pytest.mark.parametrize(("old", "name"), SAMPLES, ids=str)
def test_every_field_of_a_stored_format_survives(old, name):
    for value in old.recorded(f"samples/{name}.json"):
        if "tasks.send-snapshot" not in json.dumps(value):  # It is the type of `NEVER_SENT`.
            assert formats.lost_in_reading(name, value) == []


def test_the_files_of_a_released_host_are_read_whole(release):
    files = list(formats.stored_files(release.golden / "disk"))
    assert {name for name, _ in files} >= {
        "journal", "outbox", "identity", "keadm-request", "keadm-record", "backup-manifest", "extracted-manifest",
    }  # fmt: skip
    for name, path in files:
        value = formats.content(path)
        assert formats.lost_in_reading(name, value) == [], path
        if name == "keadm-request":
            _, settings = internal("modules.upgrader.tool.request:read_request")(path)
            read = json.loads(formats.encode("keadm-settings", settings))
            assert list(formats.lost(in_todays_shape("keadm-settings", value["settings"]), read)) == []


def test_the_identity_loads(release):
    assert internal("modules.edgehub.identity:load")(release.golden / IDENTITY)[0] == "edge-1"


@pytest.mark.parametrize("job", ["in-progress", "succeeded", "rolled-back"])
def test_stored_jobs_are_read_whole(release, job):
    stored = release.recorded(f"cluster/job-{job}.v1alpha2.json")
    read = formats.reread("job-v1alpha2", stored)
    # Defaults, which the API server fills in, are left out when a job is written.
    assert list(formats.lost(read, stored)) == []
    assert list(formats.lost(stored["status"]["nodeStatus"], read["status"]["nodeStatus"])) == []
    assert read["spec"]["version"] == stored["spec"]["version"]


@pytest.mark.parametrize("job", ["succeeded", "rolled-back"])
@pytest.mark.parametrize(("source", "target"), [("v1alpha1", "v1alpha2"), ("v1alpha2", "v1alpha1")])
def test_jobs_convert_as_they_did(release, job, source, target):
    wanted = release.recorded(f"cluster/job-{job}.{target}.json")
    made = converted(release.recorded(f"cluster/job-{job}.{source}.json"), wanted["apiVersion"])
    for part in ("spec", "status"):
        assert list(formats.lost(wanted[part], made[part])) == []


def test_a_cordon_is_recognised(release):
    node = msgspec.convert(release.recorded("cluster/node-cordoned.json"), Node)
    cordon = internal("modules.taskmanager.cordon:cordon_of")(node)
    assert cordon.uid == release.recorded("cluster/job-in-progress.v1alpha2.json")["metadata"]["uid"]


def test_a_join_token_is_still_redeemed(release):
    book = internal("modules.cloudhub.credentials.tokens:read")(secret(release, "beehive-tokens"))
    use = internal("modules.cloudhub.credentials.tokens:Use")("edge-2", "fingerprint")
    token = release.recorded("cluster/join-token.json").strip().partition(".")[2]
    after = internal("modules.cloudhub.credentials.tokens:redeem")(book, token, use, recorded_at(release))
    assert sorted(used.node for one in after.tokens for used in one.used)[:2] == ["edge-1", "edge-2"]


def test_a_revocation_still_holds(release):
    (entry,) = internal("modules.cloudhub.credentials.revocations:read")(secret(release, "beehive-revoked")).all()
    assert (entry.node, entry.reason) == ("edge-9", "stolen")


@pytest.mark.anyio
async def test_the_certificates_in_secrets_are_used_and_not_replaced(release):
    async def ask(request):
        assert not hasattr(request, "data"), f"the Secret {request.name} is overwritten"
        return msgspec.defstruct("Found", ["data"])(secret(release, request.name))

    vault = internal("modules.cloudhub.vault:Vault")(ask, internal("modules.cloudhub.config:Secrets")())
    authority = await vault.authority(recorded_at(release))
    assert authority.ca.certificate == secret(release, "beehive-ca")["cadata"]
    assert len(authority.trusted) == len(authority.crosses) == 1
    config = internal("modules.admission.config:Config")()
    keys = await internal("modules.admission.keys:keys")(config, ask, recorded_at(release))
    assert keys.server.certificate == secret(release, "beehive-admission")["tls.crt"]


@pytest.mark.parametrize(("old", "name"), FRAMES, ids=str)
def test_a_frame_is_read_and_written_as_it_was(old, name):
    recorded = old.recorded("wire.json")[name]
    assert list(formats.lost(recorded["read"], frames.read(name, recorded["frame"]))) == []
    assert list(formats.lost(json.loads(recorded["frame"]), json.loads(frames.written()[name]))) == []


@pytest.mark.history
def test_the_previous_release_reads_todays_frames(previous, tmp_path):
    written = frames.written()
    wire = {name: one for name, one in PREVIOUS.recorded("wire.json").items() if name != NEVER_SENT}
    (tmp_path / "frames.json").write_text(json.dumps({name: written[name] for name in wire}))
    read = json.loads(previous.run("tests.compat.frames", tmp_path / "frames.json"))
    assert list(formats.lost({name: one["read"] for name, one in wire.items()}, read)) == []


@pytest.mark.history
def test_the_previous_release_reads_every_value_that_todays_code_can_store(previous, tmp_path):
    """After a rollback it has to. It ignores a new field, but a new value of an enum makes the file unreadable."""
    (tmp_path / "samples").mkdir()
    for name in formats.FORMATS:
        samples = formats.samples(name)
        if name == "notifier-problem":  # Only the problems of hosts are stored.
            samples = [sample for sample in samples if sample["topic"] in ("RollbackFailed", "Broken", "Lost")]
        (tmp_path / f"samples/{name}.json").write_text(json.dumps(samples))
    found = json.loads(previous.run("tests.compat.formats", tmp_path))
    assert found == {"read": sorted(name for old, name in SAMPLES if old == PREVIOUS), "problems": []}


def test_a_changed_or_missing_value_counts_as_lost_and_a_new_one_does_not():
    before = {"a": [{"b": 1}], "c": 2}
    assert list(formats.lost(before, {"a": [{"b": 1, "new": 3}], "c": 2})) == []
    assert list(formats.lost(before, {"a": [{"b": 2}]})) == ["$.a[0].b was 1 and is 2", "$.c is missing"]


@pytest.mark.history
def test_a_clone_without_the_released_commit_is_told_what_to_do(tmp_path):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    with pytest.raises(MissingCommitError, match="git fetch --unshallow"):
        Released(FIRST, tmp_path / "source", repository=tmp_path)
