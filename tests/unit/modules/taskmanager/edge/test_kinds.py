"""The order of the actions of a pull and of a configuration update, and what follows a restart."""

from beehive.api.objects.kind_specs import PULL, ConfigUpdate, Pull, Reboot
from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE, ImageResult
from beehive.messages.host import AttemptResult, ObservedState, StepProgress, StopStep
from beehive.messages.tasks import CancelTask, RollBackTask
from modules.taskmanager.edge.recovery import resume
from modules.taskmanager.edge.state import TARGET_SCHEMA, stamped
from tests.support.taskmanager.edge_logic import NOW, POLICY, done, play, ran, report, start

PULLING = start(version="", image="", work=Pull(images=("a", "b"))), done(CHECK)
UPDATE = start(version="", image="", work=ConfigUpdate(update_fields={"a": "1"}))
UPDATING = UPDATE, done(CHECK, changes=("a: 0 -> 1",), from_version="v1.22.0"), done(BACK_UP)
FIRST = (ImageResult(image="a", status="True"),)
IDLE = ObservedState(installed="", healthy=True, complete=True, unit_runs=False)


def test_pull_follows_the_check_and_reports_each_image():
    assert ran(play(*PULLING)) == [PULL]
    progress = StepProgress(uid="u1", attempt=1, step=PULL, text="pulling b", images=FIRST)
    assert report(play(*PULLING, progress)).images == FIRST
    ended = [report(play(*PULLING, progress, done(PULL, ok))) for ok in (True, False)]
    assert [(one.final, one.code, one.images) for one in ended] == [(True, "", FIRST), (True, "PullFailed", FIRST)]


def test_pull_is_stopped_by_a_cancel_and_repeated_after_a_restart():
    assert StopStep(uid="u1", attempt=1) in play(*PULLING, CancelTask(job="job-u1", uid="u1", attempt=1)).effects
    assert ran(resume(play(*PULLING).record, IDLE, NOW, POLICY)) == [PULL]


def test_update_succeeds_whatever_version_runs():
    final = report(play(*UPDATING, done(UPGRADE, to_version="v1.22.0")))
    assert (final.final, final.code, final.changes, final.to_version) == (True, "", ("a: 0 -> 1",), "")


def test_update_that_changes_nothing_ends_before_the_backup():
    decision = play(UPDATE, done(CHECK, False, code="Unchanged"))
    assert (ran(decision), report(decision).code, report(decision).results[0].status) == ([], "Unchanged", "True")


def test_healthy_service_does_not_prove_that_an_interrupted_update_was_made():
    record = play(*UPDATING).record
    assert ran(resume(record, IDLE, NOW, POLICY)) == [UPGRADE]
    undone = ObservedState("", True, True, False, AttemptResult(ROLL_BACK, True, "RolledBack", "it crashed"))
    assert report(resume(record, undone, NOW, POLICY)).code == "RolledBack"


def test_update_is_undone_on_the_clouds_request():
    request = RollBackTask(job="job-u1", uid="u1", attempt=1, revision=5, spec=UPDATE.spec, reason="not Ready")
    assert report(play(*UPDATING, done(UPGRADE), request, done(ROLL_BACK))).code == "RolledBack"


def test_released_agents_do_not_resume_it_as_an_upgrade():
    assert stamped(play(*UPDATING).record).schema > TARGET_SCHEMA
    assert stamped(play(*UPDATING, done(UPGRADE)).record).schema == 1


REBOOTING = start(version="", image="", work=Reboot()), done(CHECK, wait_seconds=900.0)


def test_reboot_has_no_backup_and_announces_its_silence_before_it_begins():
    decision = play(*REBOOTING)
    assert (ran(decision), report(decision).wait_seconds) == ([UPGRADE], 900.0)


def test_failed_reboot_and_failed_hook_end_without_a_rollback():
    reboot = play(*REBOOTING, done(UPGRADE, False, code="UpgradeFailed", reason="refused"))
    hook = play(start(), done(CHECK), done(BACK_UP), done(UPGRADE, False, code="HookFailed", log=("arm is stuck",)))
    assert [(ran(one), report(one).code) for one in (reboot, hook)] == [([], "RebootFailed"), ([], "HookFailed")]
    assert report(hook).log == ("arm is stuck",)


def test_deferred_attempt_can_be_started_again():
    deferred = play(start(), done(CHECK), done(BACK_UP), done(UPGRADE, False, code="Busy", wait_seconds=60.0))
    assert (report(deferred).code, report(deferred).wait_seconds, report(deferred).final) == ("Busy", 60.0, False)
    assert ran(play(start(), record=deferred.record)) == [CHECK]


def test_warning_of_a_passed_check_is_reported():
    assert (
        report(play(UPDATE, done(CHECK, reason="kubeadm overwrites it"))).results[0].reason == "kubeadm overwrites it"
    )
