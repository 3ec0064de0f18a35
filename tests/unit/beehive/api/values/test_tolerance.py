"""The failure tolerance is exact, and differs from KubeEdge's rounding only in the listed cases."""

import re
from decimal import Decimal
from fractions import Fraction
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.values.tolerance import Tolerance, tolerance
from tests.vectors import vector


def _kubeedge_phase(total: int, proc: int, fail: int, tolerate: str) -> str:
    """Model KubeEdge's calculation, to show that the differences come only from Beehive's exact arithmetic."""
    if total == 0:
        return "Failure"
    if proc > 0:
        return "InProgress"
    share = (Decimal(fail) / Decimal(total)).quantize(Decimal("0.01"), "ROUND_HALF_UP")
    limit = Decimal(tolerate) if re.fullmatch(r"-?[0-9.]+", tolerate) else Decimal(0)
    return "Failure" if fail > 0 and share > limit else "Completed"


OURS_DIFFER_PHASE = {
    (10, 1, ""): ("Completed", "the documented default is 0.1; theirs reads 0"),
    (3, 1, "0.33"): ("Failure", "a third is more than 0.33; theirs rounds to 1 %"),
    (3, 1, "0.333"): ("Failure", "a third is more than 0.333"),
    (1000, 1, "0"): ("Failure", "one is more than none"),
    (1000, 4, "0"): ("Failure", "four are more than none"),
    (1000, 5, "0.005"): ("Completed", "five of a thousand are exactly 0.005"),
    (10, 10, "2"): ("refused", "nothing is more than all"),
    (10, 1, "abc"): ("refused", ""),
    (10, 0, "abc"): ("refused", ""),
    (10, 1, "-1"): ("refused", ""),
    (10, 1, "10%"): ("Completed", "a percentage"),
    (10, 1, "NaN"): ("refused", "theirs panics for ever"),
    (10, 1, "Inf"): ("refused", "theirs panics for ever"),
}


@pytest.mark.parametrize("case", vector("rule_job_phase_from_counts"), ids=str)
def test_job_phase_matches_kubeedge_except_as_listed(case: dict[str, Any]) -> None:
    total, proc, fail, tolerate, theirs = case.values()
    if not theirs.startswith("PANIC"):
        assert _kubeedge_phase(total, proc, fail, tolerate) == theirs
    if total == 0 or proc:
        return  # the budget is not evaluated yet
    try:
        ours = "Failure" if tolerance(tolerate).exceeded(fail, total) else "Completed"
    except ValueError:
        ours = "refused"
    assert ours == OURS_DIFFER_PHASE.get((total, fail, tolerate), (theirs, ""))[0]


@given(st.integers(0, 10**9), st.integers(1, 9), st.integers(0, 5000), st.integers(1, 5000))
def test_tolerance_is_exact(digits: int, places: int, failed: int, total: int) -> None:
    text = f"0.{digits % 10**places:0{places}}"
    share = tolerance(text)
    assert Fraction(*share) == Fraction(text)
    assert share.exceeded(failed, total) is (Fraction(failed, total) > Fraction(text))
    assert not share.exceeded(share.max_failures(total), total)
    assert share.exceeded(share.max_failures(total) + 1, total)


@given(st.text(max_size=20))
def test_tolerance_is_always_between_0_and_1(text: str) -> None:
    try:
        share = tolerance(text)
    except ValueError:
        return
    assert 0 <= Fraction(*share) <= 1
    assert isinstance(share, Tolerance)


def test_percent_and_ratio_mean_the_same() -> None:
    assert tolerance("12.5%") == tolerance("0.125")
    assert tolerance("") == tolerance("0.1") == tolerance("10%")
