"""Today's code reads what a release stored for pulls, configuration updates, reboots, packages, hooks and kubeadm."""

import json

import msgspec
import pytest

from beehive.api.objects.kinds import KINDS, decode_job
from modules.upgrader.attempt.record import load_record, save_record
from modules.upgrader.config import Config
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from tests.compat import formats
from tests.compat.converted import converted
from tests.compat.released import WITH_KINDS

pytestmark = pytest.mark.parametrize("old", WITH_KINDS, ids=str)

KEADM = {"keadm-request", "keadm-record"}
STORED = {
    "pull": {"journal"},
    "configuration": {"journal", *KEADM},
    "kubeadm": {"kubeadm-unfinished", "backup-manifest", *KEADM},
    "packages": {"journal", "package-transaction", "package-unfinished", "backup-manifest", *KEADM},
    "hooks": {"journal", *KEADM},
    "reboot": {"journal", *KEADM},
}


@pytest.mark.parametrize("kind", STORED)
def test_the_files_of_a_host_are_read_whole(old, kind):
    files = list(formats.stored_files(old.golden / "kinds" / kind))
    assert {name for name, _ in files} >= STORED[kind]
    for name, path in files:
        value = formats.content(path)
        assert formats.lost_in_reading(name, value) == [], path
        if name == "keadm-request":
            assert formats.lost_in_reading("keadm-settings", value["settings"]) == [], path


@pytest.mark.parametrize("kind", [kind for kind, names in STORED.items() if names >= KEADM])
def test_keadm_saves_a_record_as_it_found_it(old, kind, tmp_path):
    copy = Layout(Config(root=str(tmp_path)))
    layouts = [Layout(Config(root=str(root))) for root in (old.golden / "kinds" / kind).glob("*/")]
    records = [(layout, path.stem) for layout in layouts for path in layout.records.glob("*.json")]
    assert records
    for layout, key in records:
        save_record(Files(), copy, key, load_record(layout, key))
        before, after = (formats.content(one.record(key)) for one in (layout, copy))
        assert list(formats.lost(converted("keadm-record", before), after)) == [], layout.record(key)


@pytest.mark.parametrize("kind", ["pull", "configuration", "reboot"])
def test_jobs_are_read_whole(old, kind):
    jobs = old.recorded(f"kinds/{kind}/jobs.json")
    assert jobs
    for stored in jobs:
        job = decode_job(KINDS[stored["kind"]], json.dumps(stored).encode())
        status = json.loads(msgspec.json.encode(job.status))
        assert list(formats.lost(formats.without_zeros(stored["status"]), status)) == []

        spec = stored["spec"].pop("imagePrePullTemplate", {}) | stored["spec"]
        read = {
            field.encode_name: getattr(part, field.name)
            for part in (job.spec, job.spec.work)
            for field in msgspec.structs.fields(part)
        }
        assert list(formats.lost(spec, json.loads(msgspec.json.encode(read)))) == []
