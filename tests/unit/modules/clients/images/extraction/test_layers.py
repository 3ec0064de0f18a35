"""Tests overlaying layers, with a table for each rule and property tests against a reference model."""

import tarfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.errors import RejectedError
from modules.clients.images.extraction.layers import Tree
from modules.clients.images.extraction.tar import Member
from modules.clients.images.request import Limits
from tests.support.upgrader.image_builder import Entry, directory, file, link, special, symlink

LIMITS = Limits()


def member(entry: Entry) -> Member:
    kinds = {
        tarfile.REGTYPE: "file",
        tarfile.DIRTYPE: "directory",
        tarfile.SYMTYPE: "symlink",
        tarfile.LNKTYPE: "link",
        tarfile.GNUTYPE_SPARSE: "sparse",
    }
    info = entry.info
    return Member(info.name, kinds.get(info.type, "special"), info.linkname, info.size)  # type: ignore[arg-type]


def lay(*layers: list[Entry], limits: Limits = LIMITS) -> Tree:
    tree = Tree(limits)
    for layer in layers:
        tree.apply(map(member, layer))
    return tree


F, D, S, H = file, directory, symlink, link

FOUND = [
    ("plain", [[F("a")]], (0, 0)),
    ("with dots and slashes", [[F("./x//./a")]], None),
    ("absolute names", [[F("/a")]], (0, 0)),
    ("later layer wins", [[F("a")], [F("b"), F("a")]], (1, 1)),
    ("hidden", [[F("a")], [F(".wh.a")]], None),
    ("hidden and made again in one layer", [[F("a")], [F("a"), F(".wh.a")]], (1, 0)),
    ("hidden, made again later", [[F("a")], [F(".wh.a")], [F("a")]], (2, 0)),
    ("mark of the lowest layer", [[F(".wh.a"), F("a")]], (0, 1)),
    ("symlink", [[F("usr/a"), S("a", "usr/a")]], (0, 0)),
    ("symlink before its target", [[S("a", "usr/a")], [F("usr/a")]], (1, 0)),
    ("absolute symlink", [[S("a", "/usr/a"), F("usr/a")]], (0, 1)),
    ("symlink over two steps", [[S("a", "b"), S("b", "c"), F("c")]], (0, 2)),
    ("symlink above the root stays in the image", [[S("a", "../../../../b"), F("b")]], (0, 1)),
    ("absolute symlink above the root stays in the image", [[S("a", "/../../b"), F("b")]], (0, 1)),
    ("dangling symlink", [[S("a", "gone")]], None),
    ("hard link", [[F("b"), H("a", "b")]], (0, 0)),
    ("hard link into a lower layer", [[F("b")], [H("a", "b")]], (0, 0)),
    ("hard link outlives its first name", [[F("b"), H("a", "b")], [F(".wh.b")]], (0, 0)),
    ("hard link keeps what its first name was", [[F("b"), H("a", "b")], [F("b")]], (0, 0)),
    ("hard link to a symlink", [[F("c"), S("b", "c"), H("a", "b")]], (0, 0)),
    ("hard link to a symlink follows it again", [[F("c"), S("b", "c"), H("a", "b")], [F("c")]], (1, 0)),
    ("hard link through a linked directory", [[F("d/b"), S("e", "d"), H("a", "e/b")]], (0, 0)),
    ("file over directory", [[F("a/x")], [F("a")]], (1, 0)),
    ("bookkeeping of aufs", [[F(".wh..wh.plnk/1.2"), F("a")]], (0, 1)),
]


@pytest.mark.parametrize(("layers", "place"), [case[1:] for case in FOUND], ids=[case[0] for case in FOUND])
def test_top_level_path_resolves_to_the_right_entry(layers: list[list[Entry]], place: tuple[int, int] | None) -> None:
    tree = lay(*layers)
    if place is None:
        with pytest.raises(RejectedError, match="has no /a"):
            tree.find("/a")
        return
    assert tree.find("/a").place == place


DEEP = [
    ("through a linked directory", [[F("usr/bin/p"), S("bin", "usr/bin")]], "/bin/p", (0, 0)),
    ("dots and slashes", [[F("./x//./p")]], "/x/p", (0, 0)),
    ("opaque directory", [[F("d/p"), F("d/q")], [F("d/.wh..wh..opq"), F("d/q")]], "/d/q", (1, 1)),
    ("opaque after its own entries", [[F("d/p")], [F("d/p"), F("d/.wh..wh..opq")]], "/d/p", (1, 0)),
    ("directory again keeps its files", [[F("d/p")], [D("d/")]], "/d/p", (0, 0)),
    ("directory over symlink", [[F("x/p"), S("d", "x")], [D("d"), F("d/p")]], "/d/p", (1, 1)),
    ("directory over file", [[F("d")], [D("d"), F("d/p")]], "/d/p", (1, 1)),
    ("symlink over directory", [[F("d/p"), F("x/p")], [S("d", "x")]], "/d/p", (0, 1)),
    ("mark takes a whole directory", [[F("d/p")], [F(".wh.d"), F("d/p")]], "/d/p", (1, 1)),
    ("relative link up and down", [[F("opt/v1/p"), S("usr/bin/p", "../../opt/v1/p")]], "/usr/bin/p", (0, 0)),
    ("absolute link in a directory", [[F("opt/p"), F("usr/opt/p"), S("usr/p", "/opt/p")]], "/usr/p", (0, 0)),
    ("link to a link in another directory", [[F("r/p"), S("a/l", "../b/l"), S("b/l", "../r")]], "/a/l/p", (0, 0)),
]


@pytest.mark.parametrize(("layers", "path", "place"), [case[1:] for case in DEEP], ids=[case[0] for case in DEEP])
def test_nested_path_resolves_to_the_right_entry(layers: list[list[Entry]], path: str, place: tuple[int, int]) -> None:
    assert lay(*layers).find(path).place == place


GONE = [
    ("opaque directory", [[F("d/p")], [F("d/.wh..wh..opq")]]),
    ("mark on the directory", [[F("d/p")], [F(".wh.d")]]),
    ("file in place of the directory", [[F("d/p")], [F("d")]]),
    ("directory is a dangling link", [[S("d", "nowhere")]]),
    ("file used as directory by a link", [[F("f"), S("d", "f")]]),
    ("up out of a file", [[F("f"), F("p"), S("d", "f/..")]]),
]


@pytest.mark.parametrize("layers", [case[1] for case in GONE], ids=[case[0] for case in GONE])
def test_removed_or_unreachable_path_is_not_found(layers: list[list[Entry]]) -> None:
    with pytest.raises(RejectedError, match="has no /d/p"):
        lay(*layers).find("/d/p")


NOT_A_FILE = [
    ([D("p")], "is a directory, not a regular file"),
    ([special("p", tarfile.CHRTYPE)], "is a device"),
    ([special("p", tarfile.BLKTYPE)], "is a device"),
    ([special("p", tarfile.FIFOTYPE)], "is a device, pipe"),
    ([special("q", tarfile.FIFOTYPE), H("p", "q")], "is a device, pipe"),
    ([special("q", tarfile.CHRTYPE), S("p", "q")], "is a device"),
    ([special("p", tarfile.GNUTYPE_SPARSE)], "is a sparse file"),
    ([H("p", "gone")], "is a hard link to 'gone', which does not exist"),
    ([D("q"), H("p", "q")], "is a hard link to 'q'"),
    ([H("p", "q"), F("q")], "is a hard link to 'q'"),
    ([S("p", "p")], "too many links"),
    ([S("p", "q"), S("q", "p")], "too many links"),
    ([S("p", "")], "an empty one"),
]


@pytest.mark.parametrize(("entries", "reason"), NOT_A_FILE)
def test_only_regular_files_are_accepted(entries: list[Entry], reason: str) -> None:
    with pytest.raises(RejectedError, match=reason):
        lay(entries).find("/p")


CONTESTED = [
    ("twice in a layer", [[F("p"), F("p")]], "/p"),
    ("twice, once with a dot", [[F("p"), F("./p")]], "/p"),
    ("file, then directory", [[F("p"), D("p"), F("p/x")]], "/p/x"),
    ("directory with files, then file", [[F("p/x"), F("p")]], "/p"),
    ("file, then link", [[F("q"), F("p"), S("p", "q")]], "/p"),
    ("file, then hard link", [[F("q"), F("p"), H("p", "q")]], "/p"),
    ("hard link to what is there twice", [[F("q"), F("q"), H("p", "q")]], "/p"),
    ("below a symlink of its own layer", [[S("d", "x"), F("x/p"), F("d/p")]], "/d/p"),
    ("below a symlink, seen by its other name", [[S("d", "x"), F("x/p"), F("d/p")]], "/x/p"),
    ("below a symlink of a lower layer", [[S("d", "x"), F("x/p")], [F("d/p")]], "/x/p"),
    ("below a symlink, made new", [[S("d", "x"), D("x")], [F("d/p")]], "/x/p"),
    ("below a symlink out of the image", [[S("d", "../../../etc"), D("etc")], [F("d/p")]], "/etc/p"),
    ("below a file", [[F("d")], [F("d/p")]], "/d"),
    ("removed below a symlink", [[S("d", "x"), F("x/p")], [F("d/.wh.p")]], "/d/p"),
]


@pytest.mark.parametrize(("layers", "path"), [case[1:] for case in CONTESTED], ids=[case[0] for case in CONTESTED])
def test_ambiguous_path_is_rejected(layers: list[list[Entry]], path: str) -> None:
    with pytest.raises(RejectedError, match="is ambiguous"):
        lay(*layers).find(path)


def test_ambiguity_in_another_path_is_ignored() -> None:
    tree = lay([F("p"), F("q"), F("q"), S("d", "x"), F("d/y")])
    assert tree.find("/p").place == (0, 0)


HOSTILE = [
    (F("../etc/cron.d/x"), "leaves its root"),
    (F("a/../../x"), "leaves its root"),
    (F("a/.."), "leaves its root"),
    (F("/.."), "leaves its root"),
    (S("../x", "y"), "leaves its root"),
    (H("p", "../../etc/shadow"), "leaves its root"),
    (F(".wh..."), "whiteout without a name"),
    (F("d/.wh.."), "whiteout without a name"),
    (F(".wh."), "whiteout without a name"),
    (F(".wh.d/x"), "below a whiteout"),
    (F("d/.wh.e/x"), "below a whiteout"),
    (F("a/" * 2049), "leaves its root"),
    (F("."), "replaces its root"),
    (S("/", "etc"), "replaces its root"),
]


@pytest.mark.parametrize(("entry", "reason"), HOSTILE)
def test_malicious_name_rejects_the_image(entry: Entry, reason: str) -> None:
    with pytest.raises(RejectedError, match=reason) as caught:
        lay([F("p"), entry])
    assert len(caught.value.reason) < 300


def test_root_directory_entry_is_accepted() -> None:
    assert lay([D("./"), D("/"), F("./p")]).find("p").place == (0, 2)


def test_name_with_a_nul_byte_is_rejected() -> None:
    with pytest.raises(RejectedError, match="leaves its root"):
        Tree(LIMITS).apply([Member("a\0b", "file", "", 0)])


BOUNDS = [
    (Limits(entries=10), [F(f"f{n}") for n in range(11)], "more than the 10 files"),
    (Limits(entries=10), [F("a/b/c/d/e/f/g/h/i/j/k")], "more than the 10 files"),
    (Limits(entries=10), [F(f".wh.f{n}") for n in range(11)], "more than the 10 files"),
    (Limits(names=100), [F("x" * 60), F("y" * 60)], "names of the image's files"),
    (Limits(names=100), [S("x", "y" * 101)], "names of the image's files"),
    (Limits(unpacked=100), [F("a", b"x" * 60), F("b", b"x" * 60)], "unpacks to more than the 100 bytes"),
]


@pytest.mark.parametrize(("limits", "entries", "reason"), BOUNDS)
def test_limits_apply_across_layers(limits: Limits, entries: list[Entry], reason: str) -> None:
    for layers in ([entries], [[entry] for entry in entries]):
        with pytest.raises(RejectedError, match=reason):
            lay(*layers, limits=limits)
    half = lay(entries[: len(entries) // 2], limits=limits)
    with pytest.raises(RejectedError, match="has no"):
        half.find("/none")


def test_file_size_is_limited() -> None:
    tree = lay([F("p", b"x" * 11)], limits=Limits(file=10))
    with pytest.raises(RejectedError, match=r"/p in the image has 11 bytes, more than the 10"):
        tree.find("/p")


def test_huge_sparse_file_is_rejected_by_its_header() -> None:
    with pytest.raises(RejectedError, match="unpacks to more"):
        Tree(LIMITS).apply([Member("p", "sparse", "", 10 << 30)])


def test_link_resolution_work_is_limited() -> None:
    """Without the limit, resolving each hard link would take tens of thousands of steps."""
    entries = [D("d"), *(S(f"l{n}", "d/../" * 600 + f"l{n + 1}") for n in range(39)), F("l39")]
    entries += [H(f"h{n}", "l0/x") for n in range(5000)]
    with pytest.raises(RejectedError, match="lead through too many"):
        lay(entries)


NAMES = st.sampled_from(["a", "b", "c"])
PATHS = st.lists(NAMES, min_size=1, max_size=3).map("/".join)
LAYER = st.lists(
    st.tuples(PATHS, st.sampled_from(["file", "directory", "gone", "opaque"])), max_size=6, unique_by=lambda e: e[0]
)


def as_entries(layer: list[tuple[str, str]]) -> list[Entry] | None:
    """Convert a layer to entries, or return None if one of its paths is below one of its files."""
    files = {path for path, kind in layer if kind == "file"}
    if any(f"{path}/".startswith(f"{other}/") and path != other for path, _ in layer for other in files):
        return None
    entries = []
    for path, kind in layer:
        above, _, last = path.rpartition("/")
        marks = {"gone": f"{above}/.wh.{last}", "opaque": f"{path}/.wh..wh..opq"}
        entries.append(directory(path) if kind == "directory" else file(marks.get(kind, path)))
    return entries


def slow_model(layers: list[list[tuple[str, str]]]) -> dict[str, tuple[int, int]] | None:
    """Compute the image's files by brute force, or return None if unpackers would disagree."""
    files: dict[str, tuple[int, int]] = {}
    for number, layer in enumerate(layers):
        for path, kind in layer:
            below = [f for f in files if f.startswith(f"{path}/")]
            for gone in {"gone": [*below, path], "opaque": below}.get(kind, []):
                files.pop(gone, None)
        for place, (path, kind) in enumerate(layer):
            above = [path[:at] for at, character in enumerate(path) if character == "/"]
            if kind in ("file", "directory") and any(a in files for a in above):
                return None
            if kind == "file":
                files = {f: p for f, p in files.items() if not f.startswith(f"{path}/")}
                files[path] = (number, place)
            elif kind == "directory":
                files.pop(path, None)
    return files


@given(st.lists(LAYER, max_size=4))
def test_overlay_matches_the_reference_model(layers: list[list[tuple[str, str]]]) -> None:
    entries = [as_entries(layer) for layer in layers]
    model = slow_model(layers)
    if model is None or any(layer is None for layer in entries):
        return
    tree = lay(*[layer for layer in entries if layer is not None])
    for path in {path for layer in layers for path, _ in layer}:
        try:
            found = tree.find(path).place
        except RejectedError as refused:
            assert path not in model or "is ambiguous" in refused.reason  # noqa: PT017 - rejection is a valid outcome
            continue
        assert found == model[path]


ANY = st.one_of(
    st.builds(file, PATHS),
    st.builds(directory, PATHS),
    st.builds(symlink, PATHS, st.sampled_from(["a", "/a", "../b", "/../../b/c", "a/../c", "c/b", ".", "/"])),
    st.builds(link, PATHS, PATHS),
    st.builds(file, PATHS.map(lambda path: f"{path}/.wh..wh..opq")),
)


@given(st.lists(st.lists(ANY, max_size=8), max_size=3), PATHS)
def test_found_file_is_always_a_regular_entry(layers: list[list[Entry]], path: str) -> None:
    try:
        layer, number = lay(*layers).find(path).place
    except RejectedError:
        return
    assert layers[layer][number].info.isreg()


def test_below_lists_only_the_directorys_files() -> None:
    tree = Tree(Limits(files=3))
    tree.apply(
        [
            Member("a/bin/run", "file", "", 1, True),
            Member("a/text", "file", "", 1),
            Member("a/empty", "directory", "", 0),
            Member("a/link", "symlink", "text", 0),
            Member("ab/other", "file", "", 1),
        ]
    )
    assert tree.below("/a") == ["bin/run", "link", "text"]
    assert [tree.find(f"/a/{name}").executable for name in ("bin/run", "link", "text")] == [True, False, False]
    tree.apply([Member("a/.wh.text", "file", "", 0), Member("a/more", "file", "", 0), Member("a/most", "file", "", 0)])
    with pytest.raises(RejectedError, match="more than the 3 files"):
        tree.below("/a")
    with pytest.raises(RejectedError, match="no directory /a/more"):
        tree.below("/a/more")
