"""Whatever happens to one of its Secrets, the hub admits no revoked host and silently loses no other."""

import asyncio
import base64
import hashlib
import json
from unittest.mock import Mock

import pytest
from websockets.exceptions import InvalidStatus

from beehive.api.nodes.inventory import INVENTORY, Inventory, encoded
from beehive.environment import Environment
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.kubernetes import GetSecret, ListNodes, Nodes, PutSecret, RecordEvent, SecretChanged, Unreachable
from beehive_cli.token.pki_admin import PkiAdmin, read_backup
from modules.cloudhub.config import Secrets as Names
from modules.cloudhub.credentials import pki, revocations, trust, trust_monitor
from modules.cloudhub.credentials.revocation_store import RevocationStore
from modules.cloudhub.credentials.secret_store import RESTORED, SecretStore
from tests.support.fakes.jobs import a_node
from tests.support.hub.loopback import Secrets, hub, raw
from tests.support.tools.waiting import until

CA, SERVER, REVOKED = "beehive-ca", "beehive-hub", "beehive-revoked"
NOW = 1_800_000_000.0


def store(secrets):
    async def ask(request):
        return secrets.put(request) if isinstance(request, PutSecret) else secrets.get(request)

    return SecretStore(ask, Names())


def admin(secrets):
    return PkiAdmin(store(secrets), Environment())


def node_that_trusts(name, secrets):
    digest = hashlib.sha256(secrets.stored[CA][1]["cadata"]).hexdigest()
    return a_node(name, annotations={INVENTORY: encoded(Inventory(trusted_cas=(digest,)))})


async def join_two_and_revoke_one(cloud, directory):
    await cloud.lead()
    for name in ("good", "stolen"):
        await cloud.join(name, directory / name)
    await cloud.revoke("stolen")
    await until(lambda: revocations.read(cloud.secrets.stored[SERVER][1]).not_before("stolen"), "the list is copied")


async def assert_admits_only(cloud, directory, *names):
    for name in names:
        await (await raw(cloud.server, directory / name)).close()
    with pytest.raises(InvalidStatus) as refusal:
        await raw(cloud.server, directory / "stolen")
    assert b"revoked" in refusal.value.response.body


def spoil(cloud, name, how):
    secrets = cloud.secrets
    if how == "missing":
        del secrets.stored[name]
    elif how == "refused":
        cloud.peers.answer(GetSecret, lambda asked: Unreachable("403") if asked.name == name else secrets.get(asked))
    else:
        damaged = dict.fromkeys(secrets.stored[name][1], b"?")
        secrets.write(name, {"empty": {}, "stale": {"revoked": b"[]"}, "damaged": damaged}[how])
    cloud.peers.publish(SecretChanged(name=name))


FAULTS = [(name, how) for name in (CA, REVOKED) for how in ("missing", "empty", "damaged", "refused")]
FAULTS += [(REVOKED, "stale"), (SERVER, "damaged"), (SERVER, "refused")]


@pytest.mark.parametrize(("name", "how"), FAULTS)
async def test_running_hub_keeps_what_it_knows_and_says_so(tmp_path, name, how):
    async with hub(tmp_path) as cloud:
        await join_two_and_revoke_one(cloud, tmp_path)
        before = cloud.secrets.stored[name][1]
        spoil(cloud, name, how)
        if how == "refused":
            await until(lambda: cloud.counted("keyring_failures"), "the failure is counted and logged")
        else:
            expected = (name, "SecretDamaged" if how == "damaged" else "SecretRestored")
            if how != "damaged":
                await until(lambda: RESTORED in cloud.secrets.get(GetSecret(name=name)).data, "it is written back")
                assert before.items() <= cloud.secrets.stored[name][1].items()
                cloud.peers.publish(SecretChanged(name=name))
            await until(lambda: expected in [(e.name, e.reason) for e in cloud.peers.all_of(RecordEvent)], "the Event")
        await assert_admits_only(cloud, tmp_path, "good")


@pytest.mark.parametrize("name", [REVOKED, SERVER])
@pytest.mark.parametrize("how", ["missing", "empty", "stale", "damaged", "refused"])
async def test_starting_hub_admits_no_revoked_host(tmp_path, name, how):
    async with hub(tmp_path) as first:
        await join_two_and_revoke_one(first, tmp_path)
    async with hub(tmp_path, first.secrets) as cloud:
        spoil(cloud, name, how)
        if how in ("damaged", "refused"):
            cloud.grant(600)
            await until(lambda: "its certificates" in cloud.peers.module.waits_for, "it says why it waits")
            assert not (await cloud.online()).open_since
        else:
            await cloud.lead()
            await assert_admits_only(cloud, tmp_path, "good")


def saved(secrets, file):
    items = [
        {
            "kind": "Secret",
            "metadata": {"name": name},
            "data": {key: base64.b64encode(one).decode() for key, one in data.items()},
        }
        for name, (_, data) in secrets.stored.items()
    ]
    file.write_text(json.dumps({"kind": "List", "items": items}))
    with file.open("rb") as opened:
        return read_backup(opened)


@pytest.mark.parametrize("rotated", [False, True])
async def test_hosts_of_a_lost_ca_are_named_and_return_with_its_backup(tmp_path, rotated):
    async with hub(tmp_path) as first:
        await join_two_and_revoke_one(first, tmp_path)
    nodes = Nodes((node_that_trusts("good", first.secrets), a_node("without-agent")))
    if rotated:
        await admin(first.secrets).rotate()
    async with hub(tmp_path) as cloud:
        cloud.peers.answer(ListNodes, lambda _: nodes)
        await cloud.lead()
        event = await cloud.peers.receive(RecordEvent)
        assert event.reason == "HostsLockedOut"
        assert event.note.endswith("that they trust: good. Remedy: beehive ca restore BACKUP.yaml")
        assert REVOKED not in cloud.secrets.stored
        await cloud.join("meanwhile", tmp_path / "meanwhile")
    if rotated:
        await admin(cloud.secrets).rotate()
    backup = saved(first.secrets, tmp_path / "backup.json")
    assert await admin(cloud.secrets).restore(*backup) == await admin(cloud.secrets).restore(*backup)
    async with hub(tmp_path, cloud.secrets) as cloud:
        await cloud.lead()
        await assert_admits_only(cloud, tmp_path, "good", "meanwhile")
    stored = {name: data for name, (_, data) in cloud.secrets.stored.items()}
    assert list(trust.problems(Names(), stored, nodes.items, NOW)) == []


async def test_large_fleet_is_compared_less_often_but_at_once_when_a_secret_changes(tmp_path, monkeypatch):
    monkeypatch.setattr(trust_monitor, "_PERIOD", 0.05)
    listed = Mock(return_value=Nodes(()))
    async with hub(tmp_path) as cloud:
        cloud.peers.answer(ListNodes, listed)
        await cloud.lead()
        await until(lambda: listed.call_count >= 5, "a small fleet is compared repeatedly")
        listed.return_value, before = Nodes((a_node("a"),) * 100_000), listed.call_count
        await until(lambda: listed.call_count > before, "the large fleet is compared")
        await asyncio.sleep(1)
        assert listed.call_count == before + 1
        cloud.peers.publish(SecretChanged(name=CA))
        await until(lambda: listed.call_count > before + 1, "the change is compared")


async def test_neither_a_command_nor_an_outdated_hub_replaces_a_lost_ca():
    secrets = Secrets()
    retired = await store(secrets).authority(NOW)
    current = await store(secrets).change_authority(lambda old: pki.retire(pki.rotate(old, NOW)))
    await store(secrets).server(current.ca, ("hub.test",), NOW)
    del secrets.stored[CA]
    for attempt in (store(secrets).authority(NOW, retired), admin(secrets).create("", 1, 60), admin(secrets).rotate()):
        with pytest.raises(RejectedError, match="beehive ca restore"):
            await attempt
    assert await store(secrets).authority(NOW, current) == current
    stored = {name: await store(secrets).read(name) for name in (CA, SERVER, REVOKED)}
    assert [len(list(trust.problems(Names(), stored, (), NOW + hours * 3600))) for hours in (23, 25)] == [1, 0]


@pytest.mark.parametrize("text", ["", "hunter2: [", "hunter2", "{kind: Secret, data: {cakeydata: hunter2}}"])
def test_wrong_backup_is_refused_without_quoting_it(tmp_path, text):
    (tmp_path / "file").write_text(text)
    with (tmp_path / "file").open("rb") as file, pytest.raises(RejectedError, match="kubectl get secret") as refusal:
        read_backup(file)
    assert "hunter2" not in str(refusal.value).replace(str(tmp_path), "")


# ---- a list that continues in further Secrets ----------------------------------------------------------------------

PART = f"{REVOKED}-{revocations.part_of('stolen')}"


@pytest.fixture
def room_for_two(monkeypatch):
    monkeypatch.setattr(revocations, "_ROOM", 2 * len('{"node":"old-1","before":1800000000},'))


async def overflow(secrets, *names):
    for name in ("old-1", "old-2", *names):
        await admin(secrets).revoke_node(name, "")


async def join_two_and_revoke_one_into_a_part(cloud, directory):
    await cloud.lead()
    for name in ("good", "stolen"):
        await cloud.join(name, directory / name)
    await overflow(cloud.secrets, "stolen")
    cloud.peers.publish(SecretChanged(name=PART))
    await until(lambda: cloud.module.fleet.revocations.bars_pod("stolen"), "the hub knows of the revocation")


def nodes_in(secrets, name):
    return [entry.node for entry in revocations.read(secrets.stored[name][1]).revoked()]


async def test_small_list_needs_no_further_secret(tmp_path):
    async with hub(tmp_path) as cloud:
        await join_two_and_revoke_one(cloud, tmp_path)
        assert {asked.name for asked in cloud.peers.all_of(GetSecret)} == {CA, SERVER, REVOKED, "beehive-tokens"}
    await overflow(cloud.secrets)
    assert [entry["node"] for entry in json.loads(cloud.secrets.stored[REVOKED][1]["revoked"])] == [
        "old-1",
        "old-2",
        "stolen",
    ]


@pytest.mark.usefixtures("room_for_two")
async def test_first_secret_fills_first_and_entries_change_wherever_they_are():
    secrets = Secrets()
    await overflow(secrets, "a", "stolen")
    assert nodes_in(secrets, REVOKED) == nodes_in(secrets, SERVER) == ["old-1", "old-2"]
    assert "stolen" in nodes_in(secrets, PART)

    assert [await admin(secrets).readmit_node("stolen") for _ in range(2)] == [True, False]
    await admin(secrets).give_name_back("stolen", 5, 9)
    assert await admin(secrets).readmit_node("old-1")  # The first Secret has no room for this change.
    assert nodes_in(secrets, REVOKED) == ["old-1", "old-2"]
    assert [(entry.node, entry.readmitted, entry.given_back) for entry in await admin(secrets).revoked()] == [
        ("a", False, ()),
        ("old-1", True, ()),
        ("old-2", False, ()),
        ("stolen", True, ((5, 9),)),
    ]
    await admin(secrets).revoke_node("stolen", "again")
    assert (await RevocationStore(store(secrets)).of_node("stolen")).bars_pod("stolen")


def listed_for_previous_release(secrets):
    return {entry["node"]: entry["before"] for entry in json.loads(secrets.stored[REVOKED][1]["revoked"])}


@pytest.mark.parametrize("free", [0, 40, 5000])
async def test_no_host_leaves_a_first_secret_that_the_previous_release_has_filled(tmp_path, free):
    old = [revocations.Revocation(f"old-{number:04}", 10**9, "x" * 150) for number in range(5150)]
    rest = 2**20 - free - len(revocations.write(revocations.Revocations(old))["revoked"])
    old.append(
        revocations.Revocation("last", 10**9, "x" * (rest - len('{"node":"last","before":1000000000,"reason":""},')))
    )
    secrets = Secrets()
    secrets.write(REVOKED, revocations.write(revocations.Revocations(old)))
    assert len(secrets.stored[REVOKED][1]["revoked"]) == 2**20 - free
    async with hub(tmp_path, secrets) as cloud:
        await cloud.lead()
        await admin(secrets).revoke_node("stolen", "")
        await admin(secrets).revoke_node("old-5149", "y" * 200)
        assert await admin(secrets).readmit_node("old-5148")
        cloud.peers.publish(SecretChanged(name=REVOKED))
        await until(lambda: not cloud.module.fleet.revocations.bars_pod("old-5148"), "the hub knows of all changes")
        assert cloud.module.fleet.revocations.bars_pod("stolen")
    listed = listed_for_previous_release(secrets)
    assert listed.keys() >= {entry.node for entry in old}
    assert listed["old-5149"] > 10**9
    assert all(sum(map(len, data.values())) <= 2**20 for _, data in secrets.stored.values())
    assert not await admin(secrets).readmit_node("old-5148")
    expected = await admin(secrets).revoked()
    assert (len(expected), expected[-2].reason) == (len(old) + 1, "y" * 200)

    assert saved(secrets, tmp_path / "backup.json")[1].revoked() == expected
    del secrets.stored[REVOKED]
    assert await admin(secrets).revoked() == expected
    await RevocationStore(store(secrets)).restore_from_copy(0)
    del secrets.stored[SERVER]
    assert await admin(secrets).revoked() == expected


@pytest.mark.usefixtures("room_for_two")
async def test_entry_in_a_part_is_kept_current_when_the_first_secret_has_room_again(monkeypatch):
    secrets = Secrets()
    await overflow(secrets, "stolen")
    monkeypatch.setattr(revocations, "_ROOM", 1000)
    assert [await admin(secrets).readmit_node("stolen") for _ in range(2)] == [True, False]


@pytest.mark.usefixtures("room_for_two")
async def test_question_about_one_node_needs_only_its_part():
    other = next(name for name in "uvwxyz" if revocations.part_of(name) != revocations.part_of("stolen"))
    secrets = Secrets()
    await overflow(secrets, other, "stolen")
    del secrets.stored[f"{REVOKED}-{revocations.part_of(other)}"], secrets.stored[REVOKED]
    for name in ("stolen", "old-1"):
        assert [entry.node for entry in await admin(secrets).revoked(name)] == [name]
    with pytest.raises(RejectedError, match="is missing"):
        await admin(secrets).revoked(other)


@pytest.mark.usefixtures("room_for_two")
@pytest.mark.parametrize("failing", [PART, REVOKED])
async def test_failed_write_loses_no_entry_and_can_be_repeated(failing, monkeypatch):
    secrets = Secrets()
    await overflow(secrets)
    put = secrets.put
    with monkeypatch.context() as patch, pytest.raises(UnavailableError):  # noqa: PT012
        patch.setattr(secrets, "put", lambda asked: Unreachable("away") if asked.name == failing else put(asked))
        await admin(secrets).revoke_node("stolen", "")
    assert len(await admin(secrets).revoked()) == 2
    await admin(secrets).revoke_node("stolen", "")
    assert len(await admin(secrets).revoked()) == 3


@pytest.mark.usefixtures("room_for_two")
@pytest.mark.parametrize("how", ["missing", "empty", "damaged", "refused"])
async def test_hub_does_not_start_while_a_part_is_unknown(tmp_path, how):
    async with hub(tmp_path) as first:
        await join_two_and_revoke_one_into_a_part(first, tmp_path)
    async with hub(tmp_path, first.secrets) as cloud:
        spoil(cloud, PART, how)
        cloud.grant(600)
        await until(lambda: ("403" if how == "refused" else PART) in cloud.peers.module.waits_for, "it says why")
        assert not (await cloud.online()).open_since


@pytest.mark.usefixtures("room_for_two")
@pytest.mark.parametrize("name", [REVOKED, PART])
@pytest.mark.parametrize("how", ["missing", "stale"])
async def test_leader_writes_back_a_list_with_parts(tmp_path, name, how):
    async with hub(tmp_path) as first:
        await join_two_and_revoke_one_into_a_part(first, tmp_path)
    async with hub(tmp_path, first.secrets) as cloud:
        await cloud.lead()
        await until(lambda: len(cloud.peers.all_of(ListNodes)) > 1, "the Secrets are compared with the Nodes")
        before = cloud.secrets.stored[name][1]
        spoil(cloud, name, how)
        await until(lambda: RESTORED in cloud.secrets.get(GetSecret(name=name)).data, "it is written back")
        assert before.items() <= cloud.secrets.stored[name][1].items()
        await assert_admits_only(cloud, tmp_path, "good")


@pytest.mark.usefixtures("room_for_two")
async def test_hub_finds_the_parts_without_the_first_secret(tmp_path):
    async with hub(tmp_path) as first:
        await join_two_and_revoke_one_into_a_part(first, tmp_path)
    del first.secrets.stored[REVOKED]
    async with hub(tmp_path, first.secrets) as cloud:
        await cloud.lead()
        await assert_admits_only(cloud, tmp_path, "good")


@pytest.mark.usefixtures("room_for_two")
async def test_revocation_applies_while_an_earlier_part_is_damaged(tmp_path):
    other = next(name for name in "uvwxyz" if revocations.part_of(name) < revocations.part_of("stolen"))
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await overflow(cloud.secrets, other, "stolen")
        spoil(cloud, f"{REVOKED}-{revocations.part_of(other)}", "damaged")
        await until(lambda: cloud.module.fleet.revocations.bars_pod("stolen"), "the hub knows of the revocation")


@pytest.mark.usefixtures("room_for_two")
async def test_lost_part_is_replaced_only_from_a_backup_that_has_it(tmp_path):
    secrets = Secrets()
    await admin(secrets).authority()
    await overflow(secrets, "stolen")
    backup = saved(secrets, tmp_path / "whole.json")
    del secrets.stored[PART]
    with pytest.raises(RejectedError, match="lacks the further Secrets"):
        saved(secrets, tmp_path / "partial.json")
    for attempt in (admin(secrets).revoked(), admin(secrets).revoke_node("stolen", "")):
        with pytest.raises(RejectedError, match=f"{PART} is missing"):
            await attempt
    await admin(secrets).restore(*backup)
    assert nodes_in(secrets, PART) == ["stolen"]
