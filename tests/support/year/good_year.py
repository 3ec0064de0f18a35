"""What a year must score if the fleet is to need no operator."""

import re


def run_good_year(year):
    """Run the year, check its score, and return it."""
    score = year.run()
    assert (score.failed_good, score.rewound_good) == ({}, []), "no good release fails or is rewound"
    assert score.passed_bad == [], "no bad release passes a stage in which it has shown its fault"
    assert (score.behind, score.alerts) == ([], []), "the fleet ends at the last release, without an alert"
    assert score.commands == []
    assert len(score.completed) >= 5, "most good releases complete before the next one, in spite of the voyages"
    assert all(score.stopped_bad.values()), "each bad release was installed"
    assert max(score.stopped_bad.values()) < len(year.hosts) / 2

    assert len(score.lost_to_kernel) == 1, "the kernel that does not boot costs one node"
    assert score.reboots > 6 * len(year.hosts), "the policy reboots most hosts in most months"
    assert (score.reboots_pending, score.cordoned) == ([], [])
    assert_expected_messages(year, score)
    return score


def assert_expected_messages(year, score):
    def versions_that(event):
        matches = (re.match(rf"Rollout fleet to (\S+) {event}:", message) for message in score.messages)
        # The rollout's first revision finds nothing to do, and may be over before the notifier looks.
        return [match[1] for match in matches if match and match[1] != year.first_version]

    assert versions_that("has begun") == score.begun, "each revision is announced once, whoever leads"
    completed = versions_that("has completed")
    assert completed == [version for version in score.completed if version in completed]
    assert year.versions[-1] in completed
    failed = versions_that("has failed")
    assert set(failed) <= year.faults.keys()
    assert len(set(failed)) == len(failed)
    for version in year.faults.keys() & set(score.begun):
        is_replacement_announced = any(f"It replaces {version}, which" in message for message in score.messages)
        assert version in failed or is_replacement_announced
    stop = f"Reboot policy monthly has stopped: {score.lost_to_kernel[0]}: the reboot has failed"
    assert any(message.startswith(stop) for message in score.messages)
    assert all("\nNext: beehive " in message for message in score.messages)
    assert not any(message.startswith("Job ") for message in score.messages), "no job of an owner is announced"
