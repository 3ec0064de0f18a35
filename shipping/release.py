"""Builds a clean commit and publishes it to an OCI registry: `make release REGISTRY=… [CHART=…] [KEY=…]`.

A version is published once its chart has a tag, which is the last step. Until then the command can be repeated. It asks
the registry what is there, keeps what the same commit has pushed, and never moves a tag.
"""

import argparse
import json
import re
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from shipping import release_files, version
from shipping.commands import locked, run
from shipping.image_platforms import require_platforms
from shipping.release_registry import digest_of, run_logged_in
from shipping.toolchain import ARCHITECTURES, Toolchain
from shipping.version import SOURCE

_REVISION = "org.opencontainers.image.revision"
_REGISTRY = re.compile(r"[a-z0-9.-]++(?::[0-9]++)?(?>(?:/[a-z0-9._-]++)*)")
_OTHER_PARTS = ("beehive", "beehive-agent", "beehive-installation-package", "beehive-files")
_WITHOUT_PUBLIC_LOG = ("--yes", "--use-signing-config=false", "--tlog-upload=false")


class Release:
    """One version in one registry."""

    def __init__(self, registry: str, chart: str, architectures: Sequence[str], key: str) -> None:
        self._registry, self._architectures, self._key = registry, sorted(set(architectures)), key
        self._version, self._commit = version.current(), _clean_commit()
        self._tools, self._work = Toolchain(SOURCE / "build").publishing(), SOURCE / "build" / "release"
        self._configs = self._work / "configs"
        self._chart, self._files = chart, f"{registry}/beehive-files:{self._version}"
        self._cloud, self._agent = f"{registry}/beehive:{self._version}", f"{registry}/beehive-agent:v{self._version}"
        self._images = (self._cloud, self._agent, f"{registry}/beehive-installation-package:v{self._version}")

    def publish(self) -> str:
        """Publish all that is missing, and return the command that installs it. Raises SystemExit."""
        if self._key:  # A wrong password must be noticed before anything is built or pushed.
            run([self._tools / "cosign", "public-key", "--key", self._key])
        if self._digest(f"{self._chart}:{self._version}"):
            sys.exit(f"{self._version} is already published in {self._chart}. Raise the version in pyproject.toml.")
        missing = [name for name in self._images if not self._is_pushed(name)]
        has_files = self._is_pushed(self._files)
        if has_files and missing:
            sys.exit(f"{self._files} exists, but {missing[0]} has been deleted. Delete the files too.")
        self._push_images(missing)
        pinned = {name: self._pinned(name) for name in self._images}
        shutil.rmtree(self._work, ignore_errors=True)
        release_files.pin_configs(self._configs, self._version, pinned[self._cloud], pinned[self._agent])
        if not has_files:
            self._push_files()
        pinned[self._files] = self._pinned(self._files)
        chart = self._push_chart()
        if self._key:
            _say("signing")
            sign = ("sign", "--recursive", "--key", self._key, *_WITHOUT_PUBLIC_LOG)
            for name in (*pinned.values(), chart):
                run_logged_in(name, [self._tools / "cosign", *sign, name])
        self._oras("tag", chart, self._version)
        _say("\n  ".join(("published and signed:" if self._key else "published, unsigned:", *pinned.values(), chart)))
        source = f"oci://{self._chart} --version {self._version}"
        return f"helm install beehive {source} --namespace kubeedge --create-namespace"

    def _is_pushed(self, name: str) -> bool:
        """Return whether an interrupted run has pushed this part. Raises SystemExit if something else has its tag."""
        if not self._digest(name):
            return False
        manifest = json.loads(self._oras("manifest fetch", name))
        labels = manifest.get("annotations", {})
        platforms = sorted(one["platform"]["architecture"] for one in manifest.get("manifests", ()))
        if platforms == self._architectures:
            config = self._oras("manifest fetch-config", name, f"--platform=linux/{platforms[0]}")
            labels = json.loads(config)["config"].get("Labels") or {}
        if labels.get(_REVISION) != self._commit:
            sys.exit(f"{name} exists, from another commit or for other architectures. Delete it, or raise the version.")
        _say(f"keeping {name}")
        return True

    def _push_images(self, names: Sequence[str]) -> None:
        if names:
            self._make("images", f"REGISTRY={self._registry}", f"LABELS={_REVISION}={self._commit}")
        for name in names:
            require_platforms(name, self._architectures)
        for name in names:
            _say(f"pushing {name}")
            run_logged_in(name, ["buildah", "manifest", "push", "--quiet", "--all", name, f"docker://{name}"])

    def _push_files(self) -> None:
        self._make("dist")
        names = release_files.collect(self._work / "files", self._configs, self._version, self._architectures)
        self._require_same_source()
        _say(f"pushing {self._files}")
        options = ("--artifact-type=application/vnd.beehive.files.v1", f"--annotation={_REVISION}={self._commit}")
        self._oras("push", self._files, *options, *names, directory=self._work / "files")

    def _push_chart(self) -> str:
        """Push the chart by digest, so that it can be signed before anyone finds it. Helm itself would tag it."""
        archive, config = release_files.package_chart(self._work, self._configs, self._tools / "helm")
        self._require_same_source()
        content = (
            f"--config={config}:application/vnd.cncf.helm.config.v1+json",
            f"{archive}:application/vnd.cncf.helm.chart.content.v1.tar+gzip",
        )
        pushed = json.loads(self._oras("push", self._chart, "--format=json", *content, directory=self._work))
        return f"{self._chart}@{pushed['digest']}"

    def _make(self, target: str, *variables: str) -> None:
        _say(f"running make {target}")
        run(["make", "-C", SOURCE, target, f"ARCHES={' '.join(self._architectures)}", *variables])
        self._require_same_source()

    def _require_same_source(self) -> None:
        if _clean_commit() != self._commit:
            sys.exit(f"The source has changed during the build. Check out {self._commit}, and run this again.")

    def _pinned(self, name: str) -> str:
        return f"{name}@{self._oras('resolve', name).strip()}"

    def _digest(self, name: str) -> str:
        return digest_of(self._tools / "oras", name)

    def _oras(self, command: str, name: str, *arguments: str, directory: Path | None = None) -> str:
        return run_logged_in(name, [self._tools / "oras", *command.split(), name, *arguments], directory)


def _clean_commit() -> str:
    if changed := run(["git", "-C", SOURCE, "status", "--porcelain"]):
        sys.exit(f"A release is built from a clean commit. Commit or remove these changes:\n{changed}")
    return run(["git", "-C", SOURCE, "rev-parse", "HEAD"]).strip()


def _say(text: str) -> None:
    sys.stderr.write(f"{text}\n")


def _is_address(text: str) -> bool:
    return bool(_REGISTRY.fullmatch(text) and re.search("[.:]", text.partition("/")[0]))


def _chart_problem(chart: str, registry: str) -> str | None:
    host, _, path = chart.partition("/")
    if not (_is_address(chart) and path):
        return "CHART must be a repository with its host, and without oci:// or a tag"
    if chart in (f"{registry}/{name}" for name in _OTHER_PARTS):
        return f"{chart} is the repository of another part of the release"
    if f".{host}".endswith(".docker.io") and path.count("/") > 1:
        return f"Docker Hub has no nested repositories such as {chart}"
    return None


def main(arguments: Sequence[str]) -> int:
    usage = "%(prog)s REGISTRY=HOST[/PATH] [CHART=HOST/PATH] [KEY=FILE] [TAG=vX.Y.Z]"
    parser = argparse.ArgumentParser(prog="make release", usage=usage)
    parser.add_argument("--registry", default="")
    parser.add_argument("--chart", default="")
    parser.add_argument("--arch", action="append", choices=ARCHITECTURES)
    parser.add_argument("--key", default="")
    parser.add_argument("--tag", default="")
    options, current = parser.parse_args(arguments), version.current()
    if not _is_address(options.registry):
        parser.error("set REGISTRY to a host and an optional path in lower case, such as registry.example/team")
    chart = options.chart or f"{options.registry}/charts/beehive"
    if problem := _chart_problem(chart, options.registry):
        parser.error(f"{problem}; set, for example, CHART={options.registry}/beehive-chart")
    if options.tag not in ("", f"v{current}"):
        parser.error(f"the tag is {options.tag}, but this commit has version {current}; tag it as v{current}")
    if outdated := version.outdated(current):
        parser.error(f"{next(iter(outdated))} does not have version {current}; run make version, and commit")
    if not shutil.which("buildah"):
        parser.error("buildah is not installed; on Debian, run apt-get install buildah")
    with locked(SOURCE / "build", "release"):
        command = Release(options.registry, chart, options.arch or list(ARCHITECTURES), options.key).publish()
    sys.stdout.write(f"{command}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
