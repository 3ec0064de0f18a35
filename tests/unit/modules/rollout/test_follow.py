"""Rollouts that follow releases, and versions that no node may skip."""

import pytest
from msgspec.structs import replace

from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.meta import condition
from beehive.api.objects.nodeupgradejob import Window
from beehive.api.values.version_range import is_in_range, parse_range, version_of_tag
from beehive.errors import RejectedError, UnavailableError
from beehive_cli.rollout import actions
from beehive_cli.rollout.releases import describe_releases
from modules.rollout import channels, metrics
from modules.rollout.config import Config
from modules.rollout.plan.model import CheckResult, ImageLookup, LookupResult
from tests.support.fakes.jobs import NEW, OLD, START
from tests.support.rollouts.cases import K3S_NEW, K3S_NEXT, K3S_OLD, K3S_PATCH, SOAK, add_k3s_node, k3s_cluster
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.attention import topics
from tests.support.samples.noderollouts import REST

SECOND, THIRD, FOURTH = "v1.24.0", "v1.25.0", "v1.26.0"
DAY = 86400
STAGES = [{"name": "canary", "size": 1, "soakSeconds": SOAK}, REST]
STABLE = {"channel": "acme/stable"}


class Source:
    """What a channel or a registry answers."""

    def __init__(self, *versions):
        self.versions = versions
        self.error = None
        self.missing_images = set()
        self.digests = {}

    def __call__(self, lookup):
        if isinstance(lookup, ImageLookup):
            return LookupResult(
                error="no such image" if lookup.version in self.missing_images else None,
                digests=None if lookup.version in self.missing_images else self.digests.get(lookup.version),
                is_missing=lookup.version in self.missing_images,
            )
        return LookupResult(versions=self.versions, error=self.error)


def settle(sim, soaks=3):
    sim.run()
    for _ in range(soaks):
        sim.run(SOAK)


def following(follow=STABLE, **spec):
    """Return three hosts at NEW, under a rollout whose source offers nothing later."""
    sim = RolloutSimulation(3)
    sim.checks_cache = True
    sim.look_up = Source(NEW)
    sim.apply(follow=follow, stages=STAGES, **spec)
    settle(sim)
    assert (sim.status.phase, sim.versions()) == ("Completed", {NEW: 3})
    return sim


def offer(sim, *versions, soaks=3):
    sim.look_up.versions = versions
    settle(sim, soaks)


def source_condition(sim):
    return condition(sim.status.conditions, api.SOURCE_AVAILABLE)


def test_later_release_is_a_revision_through_all_stages_and_the_spec_stays():
    sim = following()
    offer(sim, SECOND, soaks=0)
    assert (sim.status.revision, sim.status.version, sim.versions()) == (2, SECOND, {SECOND: 1, NEW: 2})
    assert not rollout_revisions.is_revised(sim.rollout)
    settle(sim)
    assert (sim.status.phase, sim.versions()) == ("Completed", {SECOND: 3})
    assert sim.rollout.spec.template.version == NEW


def test_idle_rollout_writes_nothing_even_under_a_new_leader():
    sim = following()
    before = sim.rollout
    sim.change_leader()
    for _ in range(3):
        sim.turn()
        assert sim.rollout == before
        sim.now += DAY


def test_release_waits_for_its_minimum_age_across_a_change_of_leader():
    sim = following({**STABLE, "minAgeSeconds": DAY})
    offer(sim, SECOND, soaks=0)
    sim.run(DAY / 2)
    sim.change_leader()
    sim.run()
    assert sim.versions() == {NEW: 3}
    follows, coming = describe_releases(sim.rollout, sim.now)
    assert follows.startswith(f"It follows channel acme/stable; offered: {SECOND} for 12h")
    assert coming.startswith(f"Next: {SECOND} begins ")
    sim.run(DAY / 2)
    assert sim.status.version == SECOND


def test_frequent_releases_do_not_keep_each_other_too_young():
    sim = following({**STABLE, "minAgeSeconds": DAY})
    offer(sim, SECOND, soaks=0)
    sim.now += DAY / 2
    offer(sim, THIRD, soaks=0)
    sim.run(DAY / 2)
    assert sim.status.version == SECOND


@pytest.mark.parametrize(("follow", "later"), [(STABLE, (NEW,)), ({"tags": ">=1.0.0"}, (OLD, NEW))])
def test_withdrawn_release_is_not_taken(follow, later):
    sim = following({**follow, "minAgeSeconds": DAY})
    offer(sim, SECOND, soaks=0)
    offer(sim, *later, soaks=0)
    sim.run(2 * DAY)
    assert (sim.status.revision, sim.status.releases.offered) == (1, None)


def test_channel_that_moves_back_downgrades_nothing():
    sim = following()
    offer(sim, SECOND)
    offer(sim, OLD)
    assert (sim.status.version, sim.versions()) == (SECOND, {SECOND: 3})


def test_release_waits_for_its_image():
    sim = following()
    sim.look_up.missing_images.add(SECOND)
    offer(sim, SECOND)
    assert (sim.status.revision, source_condition(sim).message) == (1, "no such image")
    sim.look_up.missing_images.clear()
    settle(sim)
    assert (sim.versions(), source_condition(sim).status) == ({SECOND: 3}, "True")


def test_source_that_is_away_or_offers_another_program_changes_nothing_and_shows():
    sim = following({**STABLE, "minAgeSeconds": DAY})
    offer(sim, SECOND, soaks=0)
    sim.look_up.error = "it cannot be reached"
    sim.run(2 * DAY)
    assert (sim.status.revision, sim.conditions()) == (1, {"Ready"})
    assert metrics.obstructed([sim.rollout])["SourceUnavailable",] == 1
    sim.look_up.error = None
    offer(sim, K3S_NEW)
    assert sim.status.revision == 1
    assert "not a release of the same program" in source_condition(sim).message
    offer(sim, SECOND, soaks=0)
    assert (sim.status.version, metrics.obstructed([sim.rollout])["SourceUnavailable",]) == (SECOND, 0)


def test_no_revision_begins_during_the_stages_or_while_suspended():
    sim = following()
    offer(sim, SECOND, soaks=0)
    offer(sim, THIRD, soaks=0)
    assert sim.status.releases.next == f"{THIRD} begins once the current stages have ended"
    settle(sim)
    assert sim.versions() == {THIRD: 3}
    sim.edit(suspend=True)
    offer(sim, FOURTH)
    assert sim.status.version == THIRD
    sim.edit(suspend=False)
    settle(sim)
    assert sim.versions() == {FOURTH: 3}


def test_failed_release_is_not_repeated_and_a_later_one_replaces_it():
    sim = following(onFailure="RollBack")
    sim.failing.update(sim.hosts)
    offer(sim, SECOND)
    sim.failing.clear()
    settle(sim)
    assert (sim.status.revision, sim.status.failure.stage, sim.versions()) == (2, "canary", {NEW: 3})
    offer(sim, THIRD, soaks=0)
    assert sim.versions() == {THIRD: 1, NEW: 2}


def undone():
    sim = following()
    offer(sim, SECOND)
    sim.annotate(actions.undo(sim.rollout))
    settle(sim)
    assert (sim.status.phase, sim.versions()) == ("RolledBack", {NEW: 3})
    return sim


def test_undo_is_not_lost_to_a_release_that_is_due_at_that_moment():
    sim = following({**STABLE, "minAgeSeconds": DAY})
    offer(sim, SECOND, soaks=0)
    sim.annotate(actions.undo(sim.rollout))
    sim.now += DAY
    for _ in range(3):
        sim.reconcile()
    assert (sim.status.version, sim.status.phase) == (NEW, "RollingBack")


def test_undone_release_is_not_taken_after_an_edit_back():
    sim = undone()
    sim.edit(follow=None)
    sim.edit_template(version="v1.23.1")
    settle(sim)
    sim.edit(follow=api.Follow(**STABLE))
    settle(sim)
    assert sim.versions() == {"v1.23.1": 3}
    assert "has failed or was undone" in sim.status.releases.next


def test_undone_release_is_not_taken_after_the_status_is_lost():
    sim = undone()
    sim.recreate(annotations=False)
    settle(sim)
    assert sim.versions() == {NEW: 3}


@pytest.mark.parametrize("has_undo", [False, True])
def test_restore_of_etcd_neither_downgrades_nor_repeats_an_undone_release(has_undo):
    sim = following()
    backup = sim.rollout
    offer(sim, SECOND)
    if has_undo:
        sim.annotate(actions.undo(sim.rollout))
        settle(sim)
    sim.delete_finished_jobs()
    sim.rollouts["north"] = backup
    starts = len(sim.started)
    sim.look_up.error = "it cannot be reached"
    settle(sim)
    sim.look_up.error = None
    settle(sim)
    assert len(sim.started) == starts
    assert (sim.status.phase, sim.status.version) == ("Completed", NEW if has_undo else SECOND)


def lose_cluster(sim, source, backup):
    """Leave the records only on the hosts, and bring the rollout back from a snapshot of etcd, saved YAML or Git."""
    sim.recreate(annotations=source == "yaml")
    for name in sim.hosts:
        sim.register(name)
        if source == "etcd":
            sim.publish(name)
    if source == "etcd":
        sim.rollouts["north"] = backup
    if source == "git before the hosts":
        sim.online.clear()
        sim.shows_versions = False
        for name in sim.hosts:
            sim.register(name)
        settle(sim)
        sim.online.update(sim.hosts)
        sim.shows_versions = True
        for name in sim.hosts:
            sim.show_version(name)
            sim.publish(name)
    sim.reconcile()
    sim.run()
    if source == "yaml":
        assert sim.status.reason == "Held"
        sim.annotate(actions.resume(sim.rollout))
        sim.run()


@pytest.mark.parametrize("source", ["etcd", "yaml", "git", "git before the hosts"])
@pytest.mark.parametrize("via", [None, [SECOND]])
def test_undo_that_only_the_hosts_remember_holds_until_a_later_release(source, via):
    sim = following(via=via)
    backup = sim.rollout
    offer(sim, THIRD, soaks=0)
    sim.annotate(actions.undo(sim.rollout))
    settle(sim)
    lose_cluster(sim, source, backup)
    settle(sim)
    assert sim.versions() == {NEW: 3}
    assert sim.status.reason == "Undone" or "rolled back from it" in sim.status.releases.next
    sim.look_up.versions = (FOURTH,)
    sim.edit(via=None)
    settle(sim)
    assert sim.versions() == {FOURTH: 3}


@pytest.mark.parametrize("source", ["etcd", "yaml", "git", "git before the hosts"])
@pytest.mark.parametrize("has_undo", [False, True])
def test_release_that_only_its_canary_remembers_can_go_on_or_be_undone(source, has_undo):
    sim = following()
    backup = sim.rollout
    offer(sim, SECOND, soaks=0)
    lose_cluster(sim, source, backup)
    assert (sim.status.version, sim.versions()) == (SECOND, {SECOND: 1, NEW: 2})
    if has_undo:
        sim.annotate(actions.undo(sim.rollout))
    settle(sim)
    assert sim.versions() == {NEW if has_undo else SECOND: 3}


@pytest.mark.parametrize("loss", ["follow", "status", "object"])
def test_rollout_keeps_its_release_after_a_loss(loss):
    sim = following()
    offer(sim, SECOND)
    sim.look_up.error = "it cannot be reached"
    if loss == "follow":
        sim.edit(follow=None)
    elif loss == "status":
        sim.rollouts["north"] = replace(sim.rollout, status=api.RolloutStatus())
    else:
        sim.recreate(annotations=False)
    settle(sim)
    sim.add_node("late")
    settle(sim)
    assert (sim.status.version, sim.versions()) == (SECOND, {SECOND: 4})


def test_going_back_needs_an_edited_version_without_follow():
    sim = following()
    offer(sim, THIRD)
    with pytest.raises(RejectedError, match=r"remove spec\.follow first"):
        actions.set_release(sim.rollout, SECOND, None, allow_downgrade=False)
    sim.edit_template(version=SECOND)
    settle(sim)
    assert sim.versions() == {THIRD: 3}
    sim.edit(follow=None)
    sim.edit_template(version=NEW)
    settle(sim)
    assert (sim.versions(), sim.status.releases, source_condition(sim)) == ({NEW: 3}, None, None)


def k3s_pair():
    sim = k3s_cluster()
    sim.look_up = Source(K3S_OLD)
    for name, role, stages in (("servers", "server", [{**REST, "soakSeconds": SOAK}]), ("north", "agent", [REST])):
        selector = {"matchLabels": {"role": role}}
        sim.apply(name, selector=selector, template={"version": K3S_OLD}, stages=stages, follow=STABLE)
    settle(sim)
    return sim


def test_agents_take_only_what_their_servers_have_completed():
    sim = k3s_pair()
    offer(sim, K3S_PATCH, soaks=0)
    assert (sim.status.version, sim.versions()) == (K3S_OLD, {K3S_PATCH: 1, K3S_OLD: 2})
    assert sim.status.releases.next == f"{K3S_PATCH} begins once the servers have taken it"
    settle(sim)
    assert sim.versions() == {K3S_PATCH: 3}
    offer(sim, "v1.30.5+k3s2")
    assert sim.versions() == {"v1.30.5+k3s2": 3}


def test_status_names_the_minor_version_that_via_lacks():
    sim = k3s_pair()
    offer(sim, K3S_NEXT)
    assert sim.versions() == {K3S_OLD: 3}
    assert sim.status.releases.next == f"{K3S_NEXT} is out of reach; add a version of Kubernetes 1.31 to spec.via"
    for name in sim.rollouts:
        sim.edit(name, via=(K3S_NEW,))
    settle(sim, 5)
    assert sim.versions() == {K3S_NEXT: 3}
    assert [job.spec.version for job in sim.created] == [K3S_NEW, K3S_NEXT, K3S_NEW, K3S_NEXT]


def test_late_host_catches_up_through_a_proved_version_once_via_lists_it():
    sim = k3s_pair()
    offer(sim, K3S_NEW)
    offer(sim, K3S_NEXT)
    add_k3s_node(sim, "late", "agent")
    settle(sim)
    assert f"add {K3S_NEW} to spec.via" in sim.status.waiting
    sim.edit(via=(K3S_NEW,))
    settle(sim)
    assert (sim.status.revision, sim.versions()) == (3, {K3S_NEXT: 4})


def image(content, *architectures):
    return dict.fromkeys(architectures or ("amd64",), f"sha256:{content * 64}")


def test_tag_that_is_pushed_again_waits_again_and_its_revision_is_pinned():
    sim = following({**STABLE, "minAgeSeconds": DAY})
    for content in "ab":
        sim.look_up.digests[SECOND] = image(content)
        offer(sim, SECOND, soaks=0)
        sim.run(DAY - 100)
    assert sim.status.version == NEW
    sim.run(200)
    sim.look_up.digests[SECOND] = image("c")
    settle(sim)
    assert [job.spec.image_digest_gatter.digests for job in sim.created[-2:]] == [image("b")] * 2


@pytest.mark.parametrize("running", [("amd64",), ("amd64", "arm64")])
def test_release_waits_only_for_architectures_that_the_running_one_has(running):
    sim = following()
    sim.add_node("pi", NEW, "arm64")
    sim.look_up.digests = {NEW: image("a", *running), SECOND: image("b")}
    offer(sim, SECOND, soaks=0)
    assert sim.status.version == (NEW if "arm64" in running else SECOND)


@pytest.mark.parametrize(
    ("start", "taken", "tag"),
    [
        ("v2.1.0", "v2.2.0", ""),
        ("v2.1", "v2.2", ""),
        ("2.1.0", "v2.3.0", "2.3.0"),
        ("v2.1.0-alpine", "v2.1.5-alpine", ""),
    ],
)
def test_release_has_the_shape_of_the_templates_version(start, taken, tag):
    sim = RolloutSimulation(1)
    sim.look_up = Source("v2", "v2.2", "v2.2.0", "2.3.0", "v2.1.5-alpine", "v2.4.0-rc1-alpine", "v2.5.0-1", "latest")
    sim.apply(template={"version": start, "target": "broker"}, follow={"tags": "^2"})
    sim.run()
    assert (sim.status.version, sim.status.releases.taken.tag) == (taken, tag)


def test_failed_release_is_no_floor():
    sim = following({"tags": ">=1.0.0"}, onFailure="RollBack")
    sim.failing.update(sim.hosts)
    offer(sim, NEW, THIRD, soaks=0)
    sim.failing.clear()
    offer(sim, NEW, "v1.23.1", THIRD)
    assert (sim.status.phase, sim.versions(), sim.status.releases.next) == ("Completed", {"v1.23.1": 3}, "")


def test_reach_is_measured_from_what_the_nodes_run():
    sim = RolloutSimulation()
    sim.checks_cache = True  # The server's turn depends on the version, which the source changes.
    add_k3s_node(sim, "server", "server", K3S_NEXT)
    sim.look_up = Source("v1.32.1+k3s1")
    sim.apply(template={"version": K3S_OLD}, follow=STABLE)
    sim.run()
    assert sim.versions() == {"v1.32.1+k3s1": 1}


@pytest.mark.parametrize("follow", [STABLE, {"tags": ">=1.0.0"}])
def test_release_that_is_withdrawn_in_its_soak_starts_no_further_node_and_yields(follow):
    sim = following(follow)
    offer(sim, SECOND, soaks=0)
    offer(sim, NEW, soaks=0)
    sim.change_leader()
    settle(sim)
    assert (sim.status.reason, sim.versions()) == ("ReleaseWithdrawn", {SECOND: 1, NEW: 2})
    offer(sim, THIRD)
    assert sim.versions() == {THIRD: 3}


def withdrawn_in_its_soak(follow=STABLE, **spec):
    sim = following(follow, **spec)
    sim.look_up.digests[SECOND] = image("a")
    offer(sim, SECOND, soaks=0)
    offer(sim, NEW, soaks=0)
    return sim


def test_withdrawal_lasts_while_the_next_release_ages():
    sim = withdrawn_in_its_soak()
    sim.edit(follow=api.Follow(**STABLE, min_age_seconds=DAY))
    offer(sim, THIRD)
    assert sim.versions() == {SECOND: 1, NEW: 2}
    sim.run(DAY)
    settle(sim)
    assert sim.versions() == {THIRD: 3}


def test_withdrawal_outlasts_an_edit_of_the_source():
    sim = withdrawn_in_its_soak()
    sim.look_up.error = "there is no such channel"
    sim.edit(follow=api.Follow(channel="acme/stabel"))
    settle(sim)
    assert sim.versions() == {SECOND: 1, NEW: 2}


@pytest.mark.parametrize("follow", [STABLE, {"tags": ">=1.0.0"}])
@pytest.mark.parametrize(("content", "upgraded"), [("a", 3), ("b", 1)])
def test_withdrawal_ends_only_with_the_same_content(follow, content, upgraded):
    sim = withdrawn_in_its_soak(follow)
    sim.look_up.digests[SECOND] = image(content)
    offer(sim, SECOND)
    assert (sim.versions()[SECOND], sim.status.failure) == (upgraded, None)


def test_undo_and_retry_take_the_content_that_has_replaced_a_withdrawal():
    sim = withdrawn_in_its_soak()
    sim.look_up.digests[SECOND] = image("b")
    offer(sim, SECOND)
    assert "undo and then retry" in sim.status.releases.next
    for action in (actions.undo, actions.retry):
        sim.annotate(action(sim.rollout))
        settle(sim)
    assert sim.versions() == {SECOND: 3}
    assert sim.status.digests != image("a")


def test_content_that_replaces_a_withdrawal_during_via_needs_no_command():
    sim = withdrawn_in_its_soak(via=["v1.23.5"])
    sim.look_up.digests[SECOND] = image("b")
    offer(sim, SECOND)
    assert (sim.versions(), sim.status.digests) == ({SECOND: 3}, image("b"))


@pytest.mark.parametrize(("is_missing", "upgraded"), [(True, 1), (False, 3)], ids=["deleted", "unanswered"])
def test_content_that_is_deleted_between_two_lookups_is_a_withdrawal(is_missing, upgraded):
    sim = following()
    source = sim.look_up
    source.digests[SECOND] = image("a")
    offer(sim, SECOND, soaks=0)
    source.digests[SECOND] = image("b")
    gone = LookupResult(error="no", is_missing=is_missing)
    sim.look_up = lambda lookup: gone if image("a")["amd64"] == getattr(lookup, "tag", "") else source(lookup)
    settle(sim)
    assert sim.versions()[SECOND] == upgraded


@pytest.mark.parametrize("error", [None, "it cannot be reached"])
@pytest.mark.parametrize("via", [[], [SECOND]])
def test_narrowed_range_stops_a_release_until_it_is_widened(via, error):
    sim = following({"tags": "^1"}, via=via)
    offer(sim, NEW, *via, THIRD, soaks=0)
    sim.look_up.error = error
    sim.edit(follow=api.Follow(tags=f"<{THIRD}"))
    settle(sim)
    assert sim.versions().get(THIRD, 0) == (0 if via else 1)
    sim.look_up.error = None
    sim.edit(follow=api.Follow(tags="^1"))
    settle(sim)
    assert sim.versions() == {THIRD: 3}


def test_narrowed_range_leaves_a_proved_release_to_late_hosts():
    sim = following({"tags": "^1"})
    offer(sim, NEW, SECOND)
    sim.edit(follow=api.Follow(tags=f"<{SECOND}"))
    sim.add_node("late")
    settle(sim)
    assert sim.versions() == {SECOND: 4}


def test_deleted_tag_withdraws_the_release_of_a_channel_until_it_returns():
    sim = following()
    sim.look_up.digests[SECOND] = image("a")
    offer(sim, SECOND, soaks=0)
    sim.look_up.missing_images.add(SECOND)
    settle(sim)
    assert (sim.status.reason, sim.versions()) == ("ReleaseWithdrawn", {SECOND: 1, NEW: 2})
    sim.look_up.missing_images.clear()
    settle(sim)
    assert sim.versions() == {SECOND: 3}


def test_withdrawal_outlasts_an_edit_of_the_image():
    sim = withdrawn_in_its_soak()
    sim.edit(follow=api.Follow(**STABLE, min_age_seconds=DAY))
    offer(sim, THIRD)
    sim.edit_template(image="mirror.example/acme/app")
    settle(sim)
    assert sim.versions() == {SECOND: 1, NEW: 2}


def test_tag_that_never_reaches_its_age_is_reported():
    sim = following({**STABLE, "minAgeSeconds": DAY})
    for content in "abcde":
        sim.look_up.digests[SECOND] = image(content)
        offer(sim, SECOND, soaks=0)
        sim.run(0.7 * DAY)
        assert topics(sim.now - START, sim.rollout) == (["north ReleaseBlocked"] if content in "de" else [])
    assert "pushed again" in sim.status.releases.next
    sim.run(DAY)
    assert sim.status.version == SECOND


@pytest.mark.parametrize(
    ("other", "is_named"),
    [("1.2.4-debian-r0", True), ("1.2.2-debian-r0", False), ("2.0.0-debian-r0", False), ("1.2.4-alpine", False)],
)
def test_later_release_with_another_number_in_its_variant_is_named(other, is_named):
    sim = RolloutSimulation(1)
    sim.look_up = Source("1.2.3-debian-r1", other)
    sim.apply(template={"version": "1.2.3-debian-r1"}, follow={"tags": "^1"})
    sim.run()
    assert (other in source_condition(sim).message, sim.status.revision) == (is_named, 1)


def test_canary_on_a_withdrawn_higher_version_names_the_commands_that_help():
    sim = following()
    sim.add_node("bird", NEW, role="canary")
    sim.apply(follow=STABLE, stages=[{**STAGES[0], "selector": {"matchLabels": {"role": "canary"}}}, REST])
    settle(sim)
    offer(sim, THIRD, soaks=0)
    offer(sim, SECOND)
    assert "beehive rollout undo north" in sim.status.waiting
    for action in (actions.undo, actions.retry):
        sim.annotate(action(sim.rollout))
        settle(sim)
    assert sim.versions() == {SECOND: 4}


@pytest.mark.parametrize("has_failed", [False, True])
def test_agents_take_a_patch_of_a_minor_version_that_their_servers_have_left(has_failed):
    sim = k3s_pair()
    if has_failed:
        sim.failing.add("server")
        offer(sim, K3S_PATCH)
        sim.failing.clear()
    sim.edit(follow=api.Follow(tags="~1.30"))
    offer(sim, K3S_NEW)
    sim.edit("servers", follow=None)
    offer(sim, K3S_PATCH)
    assert sim.versions() == {K3S_NEW: 1, K3S_OLD if has_failed else K3S_PATCH: 2}


def test_time_of_a_withdrawal_is_no_age():
    sim = following({**STABLE, "minAgeSeconds": 3 * SOAK})
    offer(sim, SECOND, soaks=1)
    offer(sim, NEW, soaks=5)
    offer(sim, SECOND, soaks=1)
    assert sim.status.version == NEW
    sim.run(SOAK + 60)
    assert sim.status.version == SECOND


def test_source_that_flaps_does_not_restart_the_age():
    sim = following({**STABLE, "minAgeSeconds": 3 * SOAK})
    for version in (SECOND, NEW) * 5:
        offer(sim, version, soaks=1)
    assert sim.versions() == {SECOND: 3}


def test_later_build_replaces_an_offer_and_is_not_downgraded():
    sim = k3s_pair()
    sim.edit(follow=api.Follow(**STABLE, min_age_seconds=DAY))
    add_k3s_node(sim, "late", "agent", "v1.30.4+k3s2")
    for version in (K3S_PATCH, "v1.30.5+k3s2"):
        offer(sim, version, soaks=0)
    assert [waiting.version for waiting in sim.status.releases.offered] == ["v1.30.5+k3s2"]
    assert sim.hosts["late"].program().version == "v1.30.4+k3s2"


def test_agents_skip_a_release_that_has_failed_on_the_servers():
    sim = k3s_pair()
    sim.edit(follow=api.Follow(**STABLE, min_age_seconds=5 * SOAK))
    sim.failing.add("server")
    offer(sim, K3S_PATCH)
    sim.failing.clear()
    offer(sim, "v1.30.6+k3s1", soaks=6)
    assert [change.new for change in sim.hosts["agent-1"].program().changes] == ["v1.30.6+k3s1"]


def test_host_that_loses_its_version_while_it_waits_in_a_job_does_not_jump():
    sim = RolloutSimulation()
    for name in "ab":
        sim.add_node(name, SECOND)
    sim.slow.update("ab")
    sim.apply(template={"version": THIRD}, via=[SECOND])
    sim.run()
    (waiting,) = set("ab") - {sim.started[0].node}
    sim.hosts[waiting].program().version = OLD
    sim.slow.clear()
    sim.run()
    assert sim.versions() == {THIRD: 1, OLD: 1}


def with_via(count=3):
    sim = RolloutSimulation(count)
    sim.checks_cache = True
    sim.apply(template={"version": THIRD}, via=[SECOND, NEW, FOURTH, "v1.0.0"], stages=STAGES)
    return sim


def test_each_entry_of_via_is_a_revision_and_an_undo_goes_back_one():
    sim = with_via()
    sim.run()
    assert (sim.status.version, sim.versions()) == (NEW, {NEW: 1, OLD: 2})
    settle(sim)
    assert (sim.status.revision, sim.status.phase, sim.versions()) == (3, "Completed", {THIRD: 3})
    sim.annotate(actions.undo(sim.rollout))
    settle(sim)
    assert sim.versions() == {SECOND: 3}


def test_rollout_is_not_ready_at_an_entry_of_via():
    sim = with_via()
    for _ in range(40):
        sim.turn()
        sim.now += SOAK / 4
        assert "Ready" not in sim.conditions() or sim.status.version == THIRD
    assert sim.status.revision > 1


def test_failed_entry_of_via_stops_the_rollout():
    sim = with_via()
    sim.failing.update(sim.hosts)
    settle(sim)
    assert (sim.status.phase, sim.status.version, sim.versions()) == ("Failed", NEW, {OLD: 3})


def test_edit_of_the_goal_does_not_end_the_soak_of_an_entry():
    sim = RolloutSimulation(1)
    sim.apply(template={"version": SECOND}, via=[NEW], stages=STAGES)
    sim.run()
    sim.edit(template=replace(sim.rollout.spec.template, version=THIRD))
    sim.run()
    assert sim.versions() == {NEW: 1}
    settle(sim)
    assert sim.versions() == {THIRD: 1}


@pytest.mark.parametrize("insists", [False, True])
def test_undone_entry_does_not_return_with_a_later_release(insists):
    sim = following({"tags": "^1"}, via=[THIRD])
    offer(sim, SECOND, THIRD)
    sim.annotate(actions.undo(sim.rollout))
    settle(sim)
    offer(sim, SECOND, THIRD, "v1.25.1", FOURTH)
    assert sim.versions() == {SECOND: 3}
    assert f"needs {THIRD}, which has failed or was undone" in sim.status.releases.next
    if insists:
        sim.edit(template=replace(sim.rollout.spec.template, version=THIRD))
    else:
        sim.edit(via=("v1.25.1",))
    settle(sim)
    assert sim.versions() == {FOURTH: 3}


def test_entry_has_the_minimum_age_and_is_pinned():
    sim = following({**STABLE, "minAgeSeconds": DAY}, via=[SECOND, THIRD])
    sim.look_up.digests[THIRD] = image("a")
    offer(sim, FOURTH, soaks=0)
    sim.run(DAY / 2)
    sim.look_up.digests[THIRD] = image("b")
    sim.run()
    sim.run(DAY - 60)
    assert sim.versions() == {NEW: 3}
    assert not topics(sim.now - START, sim.rollout)
    sim.run(60)
    sim.look_up.digests[THIRD] = image("c")
    settle(sim, 4)
    assert sim.versions() == {FOURTH: 3}
    pins = [job.spec.image_digest_gatter.digests for job in sim.created if job.spec.version == THIRD]
    assert pins == [image("b")] * 2


def test_release_waits_for_the_image_of_an_entry():
    sim = following(via=[SECOND])
    sim.look_up.missing_images.add(SECOND)
    offer(sim, THIRD)
    assert sim.versions() == {NEW: 3}
    sim.look_up.missing_images.clear()
    settle(sim)
    assert sim.versions() == {THIRD: 3}


def test_late_node_gets_a_job_for_each_proved_entry():
    sim = with_via()
    settle(sim)
    earlier = len(sim.created)
    sim.add_node("late")
    sim.run()
    assert [job.spec.version for job in sim.created[earlier:]] == [NEW, SECOND, THIRD]
    assert (sim.status.revision, sim.status.phase, sim.versions()) == (3, "Completed", {THIRD: 4})


def test_late_node_does_not_skip_an_entry_that_was_never_proved():
    sim = with_via()
    settle(sim)
    sim.add_node("ancient", "v0.9.0")
    settle(sim)
    assert sim.versions() == {THIRD: 3, "v0.9.0": 1}
    assert "it must get v1.0.0 first, which this rollout has not proved" in sim.status.waiting


@pytest.mark.parametrize(
    ("text", "selected"),
    [
        (">=2.1.0 <3.0.0", ["v2.1.0", "v2.10.0"]),
        (">=2.2.0-rc1 <3.0.0", ["v2.2.0-rc1", "v2.10.0"]),
        (">v2.1.0", ["v2.10.0", "v3.0.0"]),
        ("=2.1.0", ["v2.1.0"]),
    ],
)
def test_range_selects_tags(text, selected):
    others = ["latest", "2.5.0", "v2.5.0-arm64", f"sha256-{'a' * 64}.sig"]
    tags = ["v2.0.9", "v2.1.0", "v2.2.0-rc1", "v2.10.0", "v3.0.0-rc1", "v3.0.0", *others]
    versions = filter(None, map(version_of_tag, tags))
    assert [version for version in versions if is_in_range(version, parse_range(text))] == selected


@pytest.mark.parametrize("location", ["https://example.org/tag/v1.35.7+rke2r1", "/tag/v1.35.7%2Brke2r1?a=b"])
def test_channel_offers_the_last_segment_of_its_redirect(location):
    assert channels.interpret("stable", 302, location) == "v1.35.7+rke2r1"


@pytest.mark.parametrize(("status", "location"), [(200, "/v1.2.3"), (404, ""), (302, "/login"), (302, "//[/v1.2.3")])
def test_other_answers_of_a_channel_are_no_release(status, location):
    with pytest.raises(UnavailableError):
        channels.interpret("stable", status, location)


def test_only_the_settings_give_a_channel_its_url():
    config = Config(channels={"acme": "https://example.org/channels/"})
    assert config.channel_url("acme/stable") == "https://example.org/channels/stable"
    assert config.channel_url("k3s/v1.33") == "https://update.k3s.io/v1-release/channels/v1.33"
    assert config.channel_url("other/stable") is None


@pytest.mark.parametrize("are_off", [False, True])
@pytest.mark.parametrize("via", [[], [SECOND]])
def test_revision_that_has_started_no_host_yields_and_skips_no_entry_of_via(via, are_off):
    sim = following(via=via)
    sim.edit_template(windows=(Window(start="23:00", end="23:30"),))
    offer(sim, SECOND, soaks=0)
    assert sim.status.version == SECOND

    for name in sim.hosts if are_off else ():
        sim.leave(name, shuts_down=True)
    offer(sim, THIRD, soaks=0)
    for name in sim.hosts:
        sim.come_back(name)
    sim.edit_template(windows=None)
    settle(sim)

    for host in sim.hosts.values():
        assert [change.new for change in host.program().changes] == [NEW, *via, THIRD]


@pytest.mark.parametrize("doubt", [None, "alert", "crash"])
def test_fix_replaces_a_revision_in_doubt_at_once(doubt):
    sim = following()
    canary, rest = sim.rollout.spec.stages
    sim.edit(stages=(replace(canary, checks=(api.Check(name="errors", query="errors"),)), rest))
    sim.prometheus = lambda _: CheckResult(sim.now, ("errors{}",) if doubt == "alert" else ())
    offer(sim, SECOND, soaks=0)
    if doubt == "crash":
        host = sim.hosts[sim.started[-1].node]
        host.past = {"seconds": 10 * DAY, "detailed_seconds": 10 * DAY, "crashes": 1}
        host.program().crash(sim.now, restarts=True)
        host.program().since["crashes"] = 1
        host.program().health["failure_kind"] = "crashes"
        sim.run()
        sim.run(30)
    assert sim.status.failure is None

    offer(sim, THIRD, soaks=0)

    assert sim.status.version == (THIRD if doubt else SECOND)
