"""Reading debs that the real dpkg-deb has built."""

import subprocess
import tracemalloc

import pytest

from beehive.errors import RejectedError
from modules.upgrader.kinds.packages import archive

CONTROL = "Package: broker\nVersion: 1.0\nArchitecture: all\nMaintainer: a <a@example.com>\nDescription: a broker\n"


def deb(tmp_path, files):
    for name, content in {"DEBIAN/control": CONTROL.encode(), **files}.items():
        path = tmp_path / "tree" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.parent.chmod(0o755)
        path.write_bytes(content)
    command = ("dpkg-deb", "-Zgzip", "-z1", "--build", tmp_path / "tree", tmp_path / "a.deb")
    subprocess.run(command, check=True, capture_output=True)
    return tmp_path / "a.deb"


def test_control_file_is_read(tmp_path):
    assert archive.control_file(deb(tmp_path, {"DEBIAN/md5sums": bytes(200_000)}), 60) == CONTROL


def test_damaged_deb_has_no_control_file(tmp_path):
    file = deb(tmp_path, {})
    file.write_bytes(file.read_bytes()[:200])
    with pytest.raises(RejectedError, match="is not a Debian package, or is damaged"):
        archive.control_file(file, 60)


@pytest.mark.parametrize(("name", "size"), [("a", 40_000_000), ("z", 40_000_000), ("control", 2_000_000)])
def test_oversized_control_archive_is_refused_without_being_loaded(tmp_path, name, size):
    file = deb(tmp_path, {f"DEBIAN/{name}": CONTROL.encode() + b" " + b"x" * size + b"\n"})
    tracemalloc.start()
    try:
        with pytest.raises(RejectedError, match=r"a\.deb .* more than the [0-9,]+ bytes"):
            archive.control_file(file, 60)
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()


def test_programs_are_extracted_up_to_a_limit(tmp_path, monkeypatch):
    file = deb(tmp_path, {"usr/bin/kubelet": b"x" * 300_000, "usr/share/kubelet": b"y", "usr/bin/other": b"z"})
    (out := tmp_path / "out").mkdir()
    archive.extract_programs(file, ("kubelet",), out)
    assert {one.name: one.read_bytes() for one in out.iterdir()} == {"kubelet": b"x" * 300_000}
    monkeypatch.setattr(archive, "_MAX_CONTENT", 100_000)
    with pytest.raises(RejectedError, match="more than the 100,000 bytes"):
        archive.extract_programs(file, ("kubelet",), out)


def test_zeros_after_the_compressed_archive_are_no_damage(tmp_path, monkeypatch):
    """rpm2archive fills its last block so. tests/e2e/hosts/test_kubeadm_packages.py runs the real one."""
    padding = "dpkg-deb --fsys-tarfile /dev/stdin | gzip; head -c 10000 /dev/zero"
    monkeypatch.setitem(archive._TO_TAR, ".deb", ("sh", "-c", padding))
    archive.extract_programs(deb(tmp_path, {"usr/bin/kubelet": b"x"}), ("kubelet",), tmp_path)
    assert (tmp_path / "kubelet").read_bytes() == b"x"
