"""Build images from the shipped Dockerfile with buildah, on a minimal Debian base."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

from tests.support.servers.build import Published
from tests.support.servers.shipped import NATIVE, TOP, bare_root, edge_file, tarball


def other_buildah(version: str) -> Published:
    """Describe a version of buildah that is compiled without the C libraries that these tests do not need."""
    module = "github.com/containers/buildah"
    tags = "cni,containers_image_openpgp,exclude_graphdriver_btrfs,exclude_graphdriver_devicemapper"
    settings = {"CGO_ENABLED": "1", "CGO_CFLAGS": "-O0", "GOFLAGS": f"-tags={tags}"}
    return Published("buildah", version, module, f"{module}/cmd/buildah", environment=settings)


class Buildah:
    """A private buildah image store."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._policy = directory / "policy.json"
        self._policy.write_text(json.dumps({"default": [{"type": "insecureAcceptAnything"}]}))
        self.mounted: list[str] = []
        self.base(bare_root(), "base", NATIVE)

    def __call__(self, *words: str | Path) -> str:
        store = (
            "--root",
            self._directory / "store",
            "--runroot",
            self._directory / "run",
            "--storage-driver",
            "overlay",
        )
        command: list[str | Path] = ["buildah", *store, *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=self._directory)
        assert done.returncode == 0, f"buildah {words[0]}: {done.stderr[-2000:]}"
        return done.stdout.strip()

    def base(self, root: Path, name: str, arch: str) -> None:
        """Create the image `localhost/NAME` from this root file system."""
        container = self("from", "scratch")
        self("config", "--arch", arch, container)
        self("add", "--quiet", container, root, "/")
        self("commit", "--quiet", "--signature-policy", self._policy, "--rm", container, f"localhost/{name}")

    def push_list(self, names: list[str], place: str) -> None:
        """Push images of different architectures as one manifest list, without TLS."""
        self("manifest", "create", "list", *(f"containers-storage:localhost/{name}" for name in names))
        self("manifest", "push", "--quiet", "--all", "--rm", "--tls-verify=false", "list", f"docker://{place}")

    def type(self, script: str, directory: Path, library: str) -> str:
        """Run shell commands that use this store. The plain HTTP registry `library` stands in for Docker Hub's."""
        files = {
            # By default, a new buildah asks for higher limits than a container may grant.
            "CONTAINERS_CONF": '[containers]\ndefault_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]\n',
            "CONTAINERS_STORAGE_CONF": f'[storage]\ndriver = "overlay"\ngraphroot = "{self._directory}/store"\n'
            f'runroot = "{self._directory}/run"\n',
            "CONTAINERS_REGISTRIES_CONF": f'[[registry]]\nlocation = "{library}"\ninsecure = true\n'
            f'[[registry]]\nprefix = "docker.io/library"\nlocation = "{library}"\ninsecure = true\n',
        }
        for name, text in files.items():
            (self._directory / name).write_text(text)
        settings = {
            **os.environ,
            "BUILDAH_ISOLATION": "chroot",
            **{name: str(self._directory / name) for name in files},
        }
        done = subprocess.run(
            ["sh", "-euc", script], cwd=directory, env=settings, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr[-3000:]
        return done.stdout

    def context(self) -> Path:
        """Prepare the build context: the Dockerfile and the built artifacts, including those of an earlier version."""
        context = self._directory / "context"
        if not context.exists():
            (context / "dist").mkdir(parents=True)
            shutil.copy(tarball(), context / "dist")
            shutil.copy(edge_file(), context / "dist")
            for old in ("beehive-0.0.9-linux-amd64.tar.gz", "beehive-edge-0.0.9-linux-amd64"):
                (context / "dist" / old).write_text("not this one")
            for part in ("Dockerfile", ".dockerignore", "configs"):
                (shutil.copytree if (TOP / part).is_dir() else shutil.copy)(TOP / part, context / part)
        return context

    def build(self, context: Path, name: str, *options: str) -> None:
        arguments = ("BASE=localhost/base", "BUILDER=localhost/base")
        given = [arg for argument in arguments for arg in ("--build-arg", argument)]
        self("build", "--format", "docker", "--isolation", "chroot", "--signature-policy", self._policy, "--quiet",
             *given, *options, "--tag", name, context)  # fmt: skip

    def with_file(self, name: str, file: Path, place: str, made: str) -> None:
        """Create the image `made` by adding one file to the image `name`."""
        container = self("from", "--signature-policy", self._policy, name)
        self("copy", "--quiet", "--chmod", "755", container, file, place)
        self("commit", "--quiet", "--signature-policy", self._policy, "--rm", container, made)

    def mount(self, name: str, *options: str) -> Path:
        """Mount the image's root file system and return its path."""
        self.mounted.append(self("from", "--signature-policy", self._policy, *options, name))
        return Path(self("mount", self.mounted[-1]))

    def packed(self, name: str) -> int:
        """Return the image's size in a registry, in bytes."""
        out = self._directory / f"packed-{name}"
        self("push", "--quiet", "--signature-policy", self._policy, name, f"oci:{out}")
        return sum(path.stat().st_size for path in (out / "blobs" / "sha256").iterdir())

    def inspect(self, name: str) -> Any:
        return json.loads(self("inspect", "--type", "image", name))["Docker"]["config"]

    def push(self, name: str, place: str) -> None:
        """Push the image without TLS to `place`, which has the form `HOST:PORT/repository:tag`."""
        self("push", "--quiet", "--tls-verify=false", "--signature-policy", self._policy, name, f"docker://{place}")

    def remove(self) -> None:
        """Delete the store's contents."""
        for container in self.mounted:
            self("rm", container)
        shutil.rmtree(self._directory)
