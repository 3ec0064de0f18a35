"""The sources that follow from the files of K3s, RKE2 and containerd. tests/integration/net compares real programs."""

import pytest

from beehive.errors import RejectedError
from modules.clients.images import ImageRequest, RegistrySource, containerd, parse_repository, resolve
from modules.clients.images.runtime import registry_sources

K3S, CONFIG = "etc/rancher/k3s/registries.yaml", "etc/containerd/config.toml"
MIRROR = "mirrors: {docker.io: {endpoint: [a.example]}}\n"
LOGIN = "{auth: {username: bee, password: hive}}"
HUB = "https://docker.io/v2/rancher/pause"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def tried(root, files, image="rancher/pause"):
    """Describe each source by its URL, its login and whether it is verified."""
    write(root, files)
    repository = parse_repository(image)
    mirrors, origins = registry_sources(root, repository)
    return [
        f"http{'' if one.plain_http else 's'}://{one.host or repository.host}{one.api_path}/"
        f"{one.path or repository.path}"
        + (f" {one.login.password}" if one.login else "")
        + ("" if one.tls.verify else " unverified")
        if isinstance(one, RegistrySource)
        else one.reason.replace(f"{root}/", "")
        for one in (*mirrors, *origins)
    ]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('mirrors: {docker.io: {endpoint: [a.example], rewrite: {"(.*)": "dockerhub/$1"}}}',
         ["https://a.example/v2/dockerhub/rancher/pause", HUB]),
        ('mirrors: {docker.io: {endpoint: ["https://docker.io"], rewrite: {"^r": r, "^rancher": mine}}}',
         ["https://docker.io/v2/mine/pause"]),
        ('mirrors: {"*": {endpoint: ["localhost:5000", "[::1]:5000/exact", localhost, "127.0.0.1:443"]}}',
         ["http://localhost:5000/v2/rancher/pause", "http://[::1]:5000/exact/rancher/pause",
          "https://localhost/v2/rancher/pause", "https://127.0.0.1:443/v2/rancher/pause", HUB]),
        (MIRROR + "configs: {a.example: {auth: ~, tls: {insecure_skip_verify: yes}}}",
         ["https://a.example/v2/rancher/pause unverified", HUB]),
        ('mirrors: {docker.io: ~, "*": {endpoint: [a.example]}}', ["https://a.example/v2/rancher/pause", HUB]),
        (f'mirrors: {{"*": {{endpoint: [a.example]}}}}\nconfigs: {{registry-1.docker.io: {LOGIN}}}', [f"{HUB} hive"]),
        ('configs: {"*": {auth: {username: a, password: b}, tls: {insecure_skip_verify: true}}}',
         [f"{HUB} unverified"]),
    ],
)  # fmt: skip
def test_registries_yaml(tmp_path, text, expected):
    assert tried(tmp_path, {K3S: text}) == expected


def test_default_directory_of_containerd_does_not_drop_the_login_of_k3s(tmp_path):
    files = {
        K3S: f"configs: {{docker.io: {LOGIN}}}",
        "etc/containerd/certs.d/_default/hosts.toml": '[host."b.example"]',
    }
    assert tried(tmp_path, files) == ["https://b.example/v2/rancher/pause", f"{HUB} hive", HUB]


def test_options_of_rke2_move_the_file_and_the_store_and_close_the_registry(tmp_path):
    options = "private-registry: /etc/mine.yaml\ndisable-default-registry-endpoint: true\ndata-dir: /data"
    files = {"etc/rancher/rke2/config.yaml.d/1.yml": options, "etc/mine.yaml": MIRROR}
    assert tried(tmp_path, files) == ["https://a.example/v2/rancher/pause"]
    assert tried(tmp_path, {}, "quay.io/a") == ["https://quay.io/v2/a"]
    (content := tmp_path / "data/agent/containerd/io.containerd.content.v1.content").mkdir(parents=True)
    assert [(one.directory, one.ctr[0]) for one in containerd.stores(tmp_path)] == [
        (content, f"{tmp_path}/data/bin/ctr")
    ]


def test_generated_files_of_k3s_serve_where_registries_yaml_says_nothing(tmp_path):
    etc = "var/lib/rancher/k3s/agent/etc/containerd"
    files = {
        f"{etc}/config.toml": f'[plugins."io.containerd.cri.v1.images".registry]\nconfig_path = "/{etc}/certs.d"',
        f"{etc}/certs.d/docker.io/hosts.toml": '[host."https://b.example/v2".rewrite]\n"(.*)" = "hub/$1"',
    }
    assert tried(tmp_path, files) == ["https://b.example/v2/hub/rancher/pause", HUB]
    assert tried(tmp_path, {K3S: MIRROR}) == ["https://a.example/v2/rancher/pause", HUB]


def test_certificates_for_docker_apply_by_default(tmp_path):
    write(tmp_path, {f"etc/docker/certs.d/a.example:5000/{name}": "" for name in ("ca.crt", "my.cert", "my.key")})
    _, (origin,) = registry_sources(tmp_path, parse_repository("a.example:5000/a"))
    assert [path.name for path in (*origin.tls.ca_files, origin.tls.certificate, origin.tls.key)] == [
        "ca.crt",
        "my.cert",
        "my.key",
    ]


def test_loopback_is_special_only_on_a_host_with_a_runtime(tmp_path):
    assert registry_sources(tmp_path, parse_repository("localhost:5000/a")) == ([], [RegistrySource()])
    write(tmp_path, {CONFIG: ""})
    _, (origin,) = registry_sources(tmp_path, parse_repository("localhost:5000/a"))
    assert (origin.http_fallback, origin.tls.verify) == (True, False)


@pytest.mark.parametrize(
    ("name", "text", "problem", "keeps_mirror"),
    [
        (
            K3S,
            MIRROR + 'configs: {a: {auth: {password: "hive}}}',
            f"{K3S} is ignored: line 2 is not valid YAML.",
            False,
        ),
        (K3S, "mirrors: {a: {endpoint: hive}}", "Expected `array`, got `str` - at `$.mirrors[...].endpoint`", False),
        (K3S, MIRROR + "configs: {b: {auth: {auth: hive!}}}", "the login for b is ignored", True),
        (K3S, MIRROR.replace("[", '["ftp://bee:hive@b", '), "the endpoint 'b' is not a URL", True),
        (K3S, MIRROR.replace("]", '], rewrite: {"(": a}'), "The rewrite rule '(' is ignored", True),
        (CONFIG, "version = 2\npassword = hive", f"{CONFIG} is ignored: line 2 is not valid TOML.", False),
        (CONFIG, 'imports = ["none.toml"]', "imports none.toml, which does not exist", False),
    ],
)
def test_nothing_is_ignored_silently_and_no_password_is_quoted(tmp_path, caplog, name, text, problem, keeps_mirror):
    first, *rest = tried(tmp_path, {name: text})
    assert (problem in first, problem in caplog.text, "hive" in first) == (True, True, False), first
    assert rest == ["https://a.example/v2/rancher/pause"] * keeps_mirror + [HUB]


async def test_failed_download_names_the_ignored_file(tmp_path):
    write(tmp_path, {K3S: "a: ["})
    unusable, _ = registry_sources(tmp_path, parse_repository("a"))
    with pytest.raises(RejectedError, match=r"registries.yaml is ignored: line 1 is not valid YAML"):
        await resolve(ImageRequest(image="a", version="v1.0.0", architecture="amd64"), unusable)
