"""Files of node names, as people and spreadsheets write them."""

import pytest

from beehive.documents import DocumentError
from beehive_cli.job.nodes_file import read

KUBECTL = """\
NAME     STATUS                     ROLES        AGE   VERSION   OS-IMAGE
edge-1   Ready                      agent,edge   5d    v1.33.4   Debian GNU/Linux 12 (bookworm)
edge-2   Ready,SchedulingDisabled   <none>       5d    v1.33.4   Ubuntu 24.04 LTS
"""


@pytest.mark.parametrize(
    "text",
    [
        "edge-1\nedge-2",
        "edge-1, edge-2",
        "edge-1 edge-2\n",
        "# canaries\rnode/edge-1 # the shop\r\r'edge-2'",
        "hostname\nedge-1\nedge-2\n",
        "name,site\nedge-1,lab\nedge-2,berlin\n",
        "sep=;\r\nSite;Node Name;\r\nlab, west;edge-1;\r\n;;\r\nberlin; edge-2 ;\r\n\x1a",
        "site\tNODE\n\tedge-1\nnew york\tedge-2\n",
        '"note","Hostname"\n"one, and\nedge-9,""two""","edge-1"\n"","edge-2"\n',
        "name,site\nedge-1\n# edge-9,lab\nname,site\nedge-2,berlin\n",
        "name,hostname\nedge-1,edge-1\nedge-2,edge-2\n",
        "name site\nedge-1 New York\nedge-2 lab\n",
        "SITE       NAME\nNew York   edge-1\n<none>     edge-2\n",
        KUBECTL,
        KUBECTL.partition("\n")[2],
    ],
)
def test_only_the_nodes_are_read(text):
    assert read(text) == (("edge-1", "edge-2"), (), None)


def test_lines_of_similar_names_are_a_list():
    assert read("edge-1,edge-22\nshop-1 shop-2\nlab") == (("edge-1", "edge-22", "shop-1", "shop-2", "lab"), (), None)


def test_skipped_lines_are_named():
    found = read("Node list,\n,\nticket,name\n7,edge-1\n#8,edge-2\n")
    notes = ("line 1 is above the heading, and was skipped", "line 5 begins with #, and was skipped")
    assert found == (("edge-1",), notes, None)


@pytest.mark.parametrize(
    ("text", "line", "name"),
    [
        ("edge-1,lab\nedge-2,berlin\n", 1, "lab"),
        ("# name site\nedge-1\nedge-2 berlin\n", 3, "berlin"),
        ("server\nedge-1\n", 1, "server"),
        ("edge-1\nname\nedge-2\n", 2, "name"),
        ("name,cpus\nedge-1,4\ntotal,4\n", 3, "total"),
    ],
)
def test_a_word_that_may_not_be_a_node_raises_a_doubt(text, line, name):
    doubt = read(text).doubt
    assert (doubt.line, str(doubt).startswith(f'"{name}" may be a node')) == (line, True)


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        ("name,hostname\nedge-1,edge-1\nedge-2,shop\n", 3, "the columns name and hostname differ"),
        ("site,name\nlab,\n", 2, "its column name is empty"),
        ("site,name\nlab, west,edge-1\n", 2, "line 1 has 2 columns, but this line has 3"),
        ("site,name,rack\nedge-1,r7\n", 2, "this line has 2"),
        ('name,site\n\nedge-1,"lab\nedge-2,berlin\n', 3, "a quoted value is not closed"),
        ("edge-1\nk\ufffdln-2\n", 2, "it is not UTF-8 text; save the file as UTF-8"),
        ("name\nEdge-1\n", 2, '"Edge-1" is not a node name; write it in lower case'),
        ("Gerät;Ort\nedge-1;lab\n", 1, "heads the nodes' column with name"),
        ("edge-1\nedge\u200b-2\n", 2, r"edge\\u200b-2"),
    ],
)
def test_an_unclear_file_is_refused_with_the_line_and_the_cause(text, line, cause):
    with pytest.raises(DocumentError, match=cause) as raised:
        read(text)
    assert raised.value.line == line
