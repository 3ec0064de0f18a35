"""A node's identity comes only from its certificate."""

from typing import Any

import pytest

from beehive.errors import RejectedError
from modules.cloudhub.credentials.identity import check_claim, common_name, node_of


def subject(*pairs: tuple[str, str]) -> dict[str, Any]:
    """Build a certificate with this subject, as `ssl` decodes it."""
    return {"subject": tuple((pair,) for pair in pairs)}


GOOD = subject(("organizationName", "system:nodes"), ("commonName", "system:node:edge-1"))


def test_node_name_is_read_from_the_subject() -> None:
    assert node_of(GOOD) == "edge-1"
    assert node_of(subject(("countryName", "CN"), *(pair for (pair,) in GOOD["subject"]))) == "edge-1"


@pytest.mark.parametrize(
    "certificate",
    [
        None,
        {},
        subject(),
        subject(("commonName", "system:node:edge-1")),
        subject(("organizationName", "system:masters"), ("commonName", "system:node:edge-1")),
        subject(("organizationName", "system:nodes"), ("commonName", "edge-1")),
        subject(("organizationName", "system:nodes"), ("commonName", "system:node:")),
        subject(("organizationName", "system:nodes"), ("commonName", "")),
        subject(("organizationName", "system:nodes"), ("commonName", "system:node:../x")),
        subject(("organizationName", "system:nodes"), ("commonName", "system:node:edge-1\x00.evil")),
        subject(("organizationName", "system:nodes"), ("commonName", "system:node:a"), ("commonName", "system:node:b")),
        subject(("organizationName", "KubeEdge"), ("commonName", "kubeedge.io")),
    ],
)
def test_certificate_of_a_non_node_is_rejected(certificate: dict[str, Any] | None) -> None:
    with pytest.raises(RejectedError, match="its certificate"):
        node_of(certificate)


@pytest.mark.parametrize("claimed", ["", "edge-2", "edge-1 ", "EDGE-1", "edge-1\n", "x" * 10_000])
def test_claimed_name_must_match_the_certificate(claimed: str) -> None:
    with pytest.raises(RejectedError) as refusal:
        check_claim("edge-1", claimed)
    assert len(refusal.value.reason) < 160
    check_claim("edge-1", "edge-1")


@pytest.mark.parametrize("node", ["", "A", "a b", "a/b", "a" * 254, "..", "a\n", "system:node:x"])
def test_invalid_node_name_is_rejected(node: str) -> None:
    with pytest.raises(RejectedError):
        common_name(node)


def test_longest_node_name_fills_the_common_name() -> None:
    assert len(common_name("a" * 52)) == 64


def test_long_name_counts_only_together_with_its_own_common_name() -> None:
    name = ".".join(["a" * 63] * 3)
    own = subject(("organizationName", "system:nodes"), ("commonName", common_name(name)))
    assert len(common_name(name)) == 64
    assert node_of({**own, "subjectAltName": (("URI", f"urn:beehive:node:{name}"),)}) == name
    assert node_of({**GOOD, "subjectAltName": (("URI", f"urn:beehive:node:{name}"),)}) == "edge-1"
    for other in ((), (("URI", f"urn:beehive:node:{name}b"),), (("DNS", name),)):
        with pytest.raises(RejectedError):
            node_of({**own, "subjectAltName": other})
