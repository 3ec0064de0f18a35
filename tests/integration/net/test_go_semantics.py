"""A `registries.yaml`, its rewrite rules and an image archive mean the same to a host and to Rancher's Go libraries."""

import itertools
import json
import subprocess

import pytest

from modules.clients.images import ImageRequest, LayoutSource
from modules.clients.images.fetch import save
from modules.clients.images.runtime.files import RuntimeFiles
from modules.clients.images.runtime.rancher import parse_registries
from modules.clients.images.runtime.rewrite import replace_all
from modules.clients.images.runtime.routes import TlsFiles
from tests.support.servers.build import Program, build
from tests.support.servers.images import OciLayout

PATTERNS = (
    "(.*)", ".*", "^(.*)$", "(.+)", "", "^", "$", "a*", "a*?", "x*?|a", "(r)|(a)", "^rancher/(.*)", "([^/]+)/([^/]*)",
    "(?P<name>[a-z]+)", "(?<name>[a-z]+)/", "(?i)^RANCHER", r"(\w+)\z", "([[:alpha:]]+)[[:digit:]]", r"\Q3s-\E(.)",
    r"\b",
)  # fmt: skip
TEXTS = ("rancher/k3s-upgrade", "library/aaa", "a")
REPLACEMENTS = (
    "dockerhub/$1",
    "${1}x",
    "$1x",
    "$1_$2",
    "$2/$1",
    "$0/$9",
    "$name-${name}",
    "$$1",
    "$",
    "${1",
    r"\1",
    "$01",
    "",
)

MIRROR = "mirrors:\n  docker.io:\n    endpoint: [https://a.example]\n"
BOOLEANS = ("yes", "Yes", "ON", "y", "True", "no", "off", "N", "sure", "1")
PASSWORDS = ("0123", "yes", "1e3", "1_0", "2024-01-01", "12:30", "'~'", "~", "=")
DOCUMENTS = (
    *(f"{MIRROR}  quay.io: {null}\nconfigs: {null}\n" for null in ("~", "null", "Null", "", "{}")),
    f"{MIRROR}    rewrite: ~\nconfigs:\n  a.example:\n    auth: ~\n    tls:\n      insecure_skip_verify: ~\n",
    f'{MIRROR}    rewrite: {{"^a/": ~, "(.*)": "", 1: 2}}\n',
    *(f"configs: {{a: {{tls: {{insecure_skip_verify: {spelling}}}}}}}" for spelling in BOOLEANS),
    *(f"configs: {{a: {{auth: {{username: 007, password: {password}}}}}}}" for password in PASSWORDS),
    "common: &common\n  endpoint: [https://a.example]\nmirrors:\n  docker.io:\n    <<: *common\n    rewrite: {a: b}\n",
    "x: &x {endpoint: [x]}\ny: &y {endpoint: [y], rewrite: {a: b}}\n"
    "mirrors: {a: {<<: [*x, *y]}, b: {<<: *x, endpoint: [b]}}",
    "x: &x {endpoint: [x]}\nmirrors: {a: {endpoint: [a], <<: *x}}",
    "x: &x {a: {endpoint: [x]}}\nmirrors: {<<: *x, b: {endpoint: [b]}}",
    f"\ufeff---\r\n{MIRROR}---\nmirrors: {{}}\n".replace("\n  ", "\r\n  "),
    f"{MIRROR}unknown: [1]\nheaders: text\nconfig_path: [1]\n",
    "# nothing\n", "mirrors: {a: {endpoint: one}}", "mirrors: [a]", "mirrors: {a: {<<: text}}", "text", "a: [",
)  # fmt: skip


def ask_go(questions):
    program = build(Program("go-semantics", "v1", "go-semantics", "."))
    return json.loads(
        subprocess.run([program], input=json.dumps(questions).encode(), capture_output=True, check=True).stdout
    )


def test_rewrite_rules():
    cases = list(itertools.product(PATTERNS, TEXTS, REPLACEMENTS))
    theirs = ask_go([dict(zip(("Pattern", "Text", "Replacement"), case, strict=True)) for case in cases])
    assert {case: replace_all(*case) for case in cases} == dict(zip(cases, theirs, strict=True))


def test_yaml(tmp_path):
    def ours(text):
        (tmp_path / "registries.yaml").write_bytes(text.encode())
        found = RuntimeFiles(tmp_path).read(tmp_path / "registries.yaml", parse_registries)
        return found and (
            {name: (list(one.endpoint), one.rewrite) for name, one in found.mirrors.items()},
            {
                name: (
                    one.auth and one.auth.username,
                    one.auth and one.auth.password,
                    (one.tls or TlsFiles()).insecure_skip_verify,
                )
                for name, one in found.configs.items()
            },
        )

    def converted(found):
        return found and (
            {name: (one["Endpoint"], one["Rewrite"]) for name, one in (found["Mirrors"] or {}).items()},
            {name: (*one["Auth"].values(), one["TLS"]["Insecure"]) for name, one in (found["Configs"] or {}).items()},
        )

    def without_zero_values(found):
        tables = (
            {name: [value or None for value in one] for name, one in table.items() if any(one)} for table in found or ()
        )
        return list(tables)

    for text, theirs in zip(DOCUMENTS, ask_go([{"YAML": text} for text in DOCUMENTS]), strict=True):
        assert without_zero_values(ours(text)) == without_zero_values(converted(theirs)), text


@pytest.mark.root
async def test_archive_of_a_further_image(tmp_path):
    layout, archive = OciLayout(tmp_path / "layout"), tmp_path / "image.tar"
    same = {"/charts/a.yaml": b"chart"}
    layout.add_index("v1.30.4-rke2r1", {"amd64": [same, {"/bin/kubelet": b"program"}, same], "arm64": [same]})
    request = ImageRequest(image="rancher/rke2-runtime", version="v1.30.4+rke2r1", architecture="amd64")
    await save(request, archive, [LayoutSource(directory=layout.directory)], tmp_path / "work")
    asked = {"Archive": str(archive), "Image": "index.docker.io/rancher/rke2-runtime:v1.30.4-rke2r1"}
    assert ask_go([asked]) == [{"charts/a.yaml": "chart", "bin/kubelet": "program"}]
