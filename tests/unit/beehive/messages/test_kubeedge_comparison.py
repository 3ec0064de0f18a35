"""`tests/vectors/kubeedge/differences.md` covers every recorded vector and explains each difference."""

from collections.abc import Callable

import pytest

from tests import TOP
from tests.support.kubeedge_comparison.document import TABLES, objects, page
from tests.support.kubeedge_comparison.rows import Row

DOCUMENT = TOP / "tests/vectors/kubeedge/differences.md"


@pytest.mark.parametrize("rows", [rows for _, _, rows in TABLES], ids=lambda rows: rows.__name__)
def test_exactly_the_differences_have_a_reason(rows: Callable[[], list[Row]]) -> None:
    for row in rows():
        if rows is objects:
            assert row.theirs.startswith("wrote")
            assert row.ours == "accepted, and unchanged by a round trip through the other version", row
        else:
            assert bool(row.why) is (row.ours != row.theirs), row


def test_vectors_page_is_up_to_date(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--rewrite"):
        DOCUMENT.write_text(page(), encoding="utf-8")
    assert DOCUMENT.read_text(encoding="utf-8") == page(), (
        "run this test with --rewrite, review the change, and update docs/guarantees/kubeedge-compatibility.md"
    )
