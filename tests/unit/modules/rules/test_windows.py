"""When maintenance windows are open, and which windows are valid."""

import math
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.v1alpha1.convert import V1ALPHA1, V1ALPHA2, converted
from beehive.api.validation.immutability import changed_fields
from beehive.api.validation.job_rules import problems
from beehive.api.values.limits import DAYS
from beehive.environment import from_rfc3339, rfc3339
from modules.rules.windows import window_state

BASE = {"version": "v1.22.0", "nodeNames": ["a"]}
NIGHT = {"start": "22:00", "end": "04:00"}
WEEKEND = {"days": ["Sat", "Sun"], **NIGHT, "timeZone": "Europe/Berlin"}


def spec(**fields):
    return msgspec.convert({**BASE, **fields}, NodeUpgradeJobSpec)


def state(windows, at, labels=None):
    found = window_state(spec(windows=windows).windows, labels, from_rfc3339(at))
    return found.is_open, None if found.changes_at == math.inf else rfc3339(found.changes_at)


@pytest.mark.parametrize(
    ("windows", "at", "expected"),
    [
        ([WEEKEND], "2027-01-02T20:59:59Z", (False, "2027-01-02T21:00:00Z")),
        ([WEEKEND], "2027-01-02T21:00:00Z", (True, "2027-01-03T03:00:00Z")),
        ([WEEKEND], "2027-01-02T01:00:00Z", (False, "2027-01-02T21:00:00Z")),  # Saturday morning belongs to Friday
        ([WEEKEND], "2027-01-04T02:59:59Z", (True, "2027-01-04T03:00:00Z")),  # Monday morning belongs to Sunday
        ([WEEKEND], "2027-01-04T03:00:00Z", (False, "2027-01-09T21:00:00Z")),
        ([WEEKEND | {"except": ["2027-01-02"]}], "2027-01-03T01:00:00Z", (False, "2027-01-03T21:00:00Z")),
        ([WEEKEND], "2027-03-27T22:00:00Z", (True, "2027-03-28T02:00:00Z")),  # an hour shorter
        ([WEEKEND], "2027-10-30T22:00:00Z", (True, "2027-10-31T03:00:00Z")),  # an hour longer
        ([WEEKEND | {"end": "02:30"}], "2027-03-27T22:00:00Z", (True, "2027-03-28T01:00:00Z")),  # a skipped time
        ([WEEKEND | {"end": "02:30"}], "2027-10-30T22:00:00Z", (True, "2027-10-31T00:30:00Z")),  # a repeated time
        ([WEEKEND | {"start": "02:00", "end": "02:30"}], "2027-03-28T00:00:00Z", (False, "2027-04-03T00:00:00Z")),
        ([NIGHT, {"start": "04:00", "end": "05:00"}], "2027-01-01T23:00:00Z", (True, "2027-01-02T05:00:00Z")),
        ([{"start": "00:00", "end": "24:00"}], "2027-01-01T23:00:00Z", (True, None)),
        ([], "2027-01-01T23:00:00Z", (True, None)),
    ],
)
def test_window_opens_and_closes(windows, at, expected):
    assert state(windows, at) == expected


def test_label_gives_each_node_its_zone():
    labelled, at = NIGHT | {"timeZoneLabel": "zone"}, "2027-01-01T14:00:00Z"
    assert state([labelled], at, {"zone": "Asia.Tokyo"}) == (True, "2027-01-01T19:00:00Z")
    assert state([labelled], at, {"zone": "America.Argentina.Buenos_Aires"}) == (False, "2027-01-02T01:00:00Z")
    assert state([labelled | {"timeZone": "Asia/Tokyo"}], at, {})[0]
    for labels in ({}, {"zone": "Tokyo"}, {"zone": ""}):
        assert state([labelled], at, labels) == (False, None)
    assert state([labelled | {"timeZone": "Asia/Tokyo"}], at, {"zone": "Tokio"}) == (False, None)


@given(
    st.lists(st.sampled_from(DAYS), min_size=1, unique=True),
    st.lists(st.times().map(lambda one: one.strftime("%H:%M")), min_size=2, max_size=2, unique=True),
    st.sampled_from(["UTC", "Europe/Berlin", "America/Santiago", "Australia/Lord_Howe", "Asia/Kathmandu"]),
    st.integers(1_798_761_600, 1_830_297_600),
)
def test_window_agrees_with_the_local_clock(days, times, zone, at):
    start, end = times
    windows = spec(windows=[{"days": days, "start": start, "end": end, "timeZone": zone}]).windows
    local = datetime.fromtimestamp(at, UTC).astimezone(ZoneInfo(zone))
    clock, today, yesterday = local.strftime("%H:%M"), DAYS[local.weekday()], DAYS[(local - timedelta(1)).weekday()]
    if start < end:
        expected = today in days and start <= clock < end
    else:
        expected = (today in days and clock >= start) or (yesterday in days and clock < end)
    found = window_state(windows, None, at)
    assert found.is_open == expected or local.fold
    assert window_state(windows, None, found.changes_at - 1).is_open == found.is_open
    assert window_state(windows, None, found.changes_at).is_open != found.is_open


@pytest.mark.parametrize(
    ("fields", "start"),
    [
        ({"windows": [NIGHT, NIGHT | {"start": "9:0"}]}, 'spec.windows[1].start: "9:0" is not a time of day; write'),
        ({"windows": [NIGHT | {"end": "25:00"}]}, 'spec.windows[0].end: "25:00"'),
        ({"windows": [NIGHT | {"end": "22:00"}]}, "spec.windows[0].end: it must differ"),
        ({"windows": [NIGHT | {"days": ["Mon-Fri", "Sa"]}]}, 'spec.windows[0].days: "Sa" is not a day or a range'),
        ({"windows": [NIGHT | {"except": ["2027-02-30"]}]}, 'spec.windows[0].except: "2027-02-30"'),
        ({"windows": [NIGHT | {"timeZoneLabel": "a b"}]}, 'spec.windows[0].timeZoneLabel: "a b"'),
        *(
            ({"windows": [NIGHT | {"timeZone": zone}]}, f'spec.windows[0].timeZone: "{zone}" is not an IANA time zone')
            for zone in ("Berlin", "Europe", "../../etc/passwd", "localtime")
        ),
        ({"disruptionBudget": {"groupBy": ["a b"]}}, 'spec.disruptionBudget.groupBy: "a b"'),
        ({"disruptionBudget": {"maxUnavailable": 0}}, "spec.disruptionBudget.maxUnavailable: 0 is out of range"),
        ({"drain": {"timeoutSeconds": 0}}, "spec.drain.timeoutSeconds: 0 is out of range"),
        ({"target": "K3s"}, 'spec.target: "K3s"'),
    ],
)
def test_invalid_values_name_their_field(fields, start):
    (problem,) = problems(spec(**fields))
    assert problem.startswith(start)


def test_fields_are_immutable_and_survive_v1alpha1():
    fields = {
        "target": "k3s", "allowVersionSkew": True, "allowQuorumLoss": True,
        "windows": [WEEKEND | {"except": ["2027-12-24"]}], "disruptionBudget": {"groupBy": ["site"]}, "drain": {},
    }  # fmt: skip
    assert problems(spec(**fields)) == []
    assert changed_fields(spec(), spec(**fields)) == list(fields)
    defaults = {"onOffline": "Skip", "allowDowngrade": False, "suspend": False, "abort": False, "retry": 0}
    job = {
        "apiVersion": V1ALPHA2,
        "kind": "NodeUpgradeJob",
        "metadata": {"name": "j"},
        "spec": BASE | defaults | fields,
    }
    old = converted(job, V1ALPHA1)
    assert old["spec"] == BASE, "the API server would prune any other field"
    assert converted(old, V1ALPHA2) == job


def test_spelling_changes_neither_a_window_nor_a_zone_label():
    typed = {"days": ["friday - Sun", "sat", "TUES"], "start": "9:00", "end": "4:30", "timeZone": "europe/berlin"}
    canonical = {"days": ["Fri", "Sat", "Sun", "Tue"], "start": "09:00", "end": "04:30", "timeZone": "Europe/Berlin"}
    assert (spec(windows=[typed]), problems(spec(windows=[typed]))) == (spec(windows=[canonical]), [])
    labelled = spec(windows=[NIGHT | {"timeZoneLabel": "zone"}]).windows
    assert window_state(labelled, {"zone": "asia.tokyo"}, 0) == window_state(labelled, {"zone": "Asia.Tokyo"}, 0)


def test_canonical_days_stay_as_they_are_because_a_revision_hash_depends_on_them():
    assert spec(windows=[NIGHT | {"days": ["Sun", "Sat", "Sun"]}]).windows[0].days == ("Sun", "Sat", "Sun")
