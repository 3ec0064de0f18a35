"""Tables fit a terminal without breaking a word, also when their rows arrive one after the other."""

from hypothesis import given
from hypothesis import strategies as st

from beehive_cli.display.formatting import GrowingTable, table

WORDS = st.text("abcXYZ-=:.", min_size=1, max_size=34)
CELLS = st.lists(WORDS, min_size=1, max_size=2).map(" ".join)


@st.composite
def tables(draw):
    row = st.lists(CELLS, min_size=(columns := draw(st.integers(2, 9))), max_size=columns)
    return draw(st.lists(row, min_size=1, max_size=4))


@given(tables(), st.integers(80, 130))
def test_no_word_is_broken_or_lost_and_every_line_fits(rows, screen):
    lines = table(rows, screen=screen, gap=2)
    assert max(map(len, lines)) <= screen
    assert " ".join(lines).split() == " ".join(cell for row in rows for cell in row).split()


def test_later_rows_have_no_header_and_keep_the_columns():
    growing = GrowingTable(None, has_header=True)
    assert growing.format([["NAME", "PHASE"]]) == []
    assert growing.format([["NAME", "PHASE"], ["north-east", "new"]]) == ["NAME         PHASE", "north-east   new"]
    assert growing.format([["NAME", "PHASE"], ["west", "Completed"]]) == ["west         Completed"]
