"""`beehive image build` finds the user's login as skopeo and Docker do, and pushes to a new repository."""

import base64
import json
import os
import subprocess

import pytest

from beehive.errors import RejectedError
from beehive_cli.image.logins import find_login
from shipping.toolchain import this_machine
from tests.support.fleets.real_agents import beehive
from tests.support.servers.build import Published, build
from tests.support.servers.registry import PASSWORD, USER, Registry
from tests.support.servers.token_server import requiring_tokens

PODMAN, CONFIG, DOCKER = "run/containers/auth.json", ".config/containers/auth.json", ".docker/config.json"
HELPERS = {
    "good": f"""echo '{{"Username": "{USER}", "Secret": "{PASSWORD}"}}'""",
    "token": """echo '{"Username": "<token>", "Secret": "refresh"}'""",
    "empty": "echo credentials not found in native keychain; exit 1",
    "broken": "echo hunter2; exit 1",
    "garbled": "echo hunter2",
    "hub": """[ "$key" = https://index.docker.io/v1/ ] && echo '{"Username": "hub", "Secret": "s"}'""",
}
MODULE = "github.com/docker/docker-credential-helpers"
PASS_HELPER = Published("docker-credential-pass", "0.9.13", MODULE, f"{MODULE}/pass/cmd")


def login(user, key="HOST", password=PASSWORD):
    return {"auths": {key: {"auth": base64.b64encode(f"{user}:{password}".encode()).decode()}}}


@pytest.fixture(scope="module")
def quay(tmp_path_factory):
    registry = Registry.started(tmp_path_factory.mktemp("quay"), secure=True)
    with requiring_tokens(registry, "quay"):
        yield registry


@pytest.fixture
def write(quay, tmp_path, monkeypatch):
    """Give the user an empty home with credential helpers, and return a function that writes files there."""
    for name in ("REGISTRY_AUTH_FILE", "DOCKER_CONFIG", "XDG_CONFIG_HOME", "GNUPGHOME", "PASSWORD_STORE_DIR"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "run"))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    (tmp_path / "run").mkdir()

    def write_files(files):
        for name, content in files.items():
            text = content if isinstance(content, str) else json.dumps(content)
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text.replace("HOST", quay.address))
            (tmp_path / name).chmod(0o755)

    write_files({f"docker-credential-{name}": f"#!/bin/sh\nkey=$(cat)\n{body}\n" for name, body in HELPERS.items()})
    write_files({"sensor": "#!/bin/sh\necho v1.0.0\n", ".config/containers/registries.conf": ""})
    return write_files


def publish(registry, home):
    release = ("--target", "sensor", "--version", "v1.0.0", "--arch", this_machine().name, home / "sensor")
    image = f"{registry.address}/team/{home.name.replace('_', '').lower()}"
    return beehive("image", "build", "--ca-file", registry.ca_file, "--image", image, *release)


@pytest.mark.parametrize(
    ("files", "user"),
    [
        ({}, ""),
        ({PODMAN: {"auths": {}}, DOCKER: login("docker")}, "docker"),
        ({PODMAN: login("podman", "other.example"), DOCKER: login("docker")}, "docker"),
        ({PODMAN: login("podman"), CONFIG: login("config"), DOCKER: login("docker", "HOST/team")}, "podman"),
        ({PODMAN: {"auths": {"HOST": {}}}, CONFIG: login("config"), DOCKER: login("docker")}, "config"),
        ({".dockercfg": login("legacy")["auths"]}, "legacy"),
        ({DOCKER: {**login("docker"), "credHelpers": {"HOST": "good"}}}, USER),
        ({DOCKER: {**login("docker"), "credHelpers": {"other.example": "good"}}}, "docker"),
        ({PODMAN: {**login("podman"), "credHelpers": {"HOST": "empty"}}, DOCKER: login("docker")}, "docker"),
        ({".config/containers/registries.conf": 'credential-helpers = ["empty", "good"]', DOCKER: login("d")}, USER),
        ({".config/containers/registries.conf.d/a.conf": 'credential-helpers = ["good"]'}, USER),
        ({"named.json": login("named"), PODMAN: login("podman")}, "named"),
    ],
)
@pytest.mark.root
def test_login_is_the_one_that_skopeo_finds(quay, write, tmp_path, monkeypatch, files, user):
    write(files)
    if "named.json" in files:
        monkeypatch.setenv("REGISTRY_AUTH_FILE", str(tmp_path / "named.json"))
    command = ["skopeo", "login", "--get-login", f"{quay.address}/team/sensor"]
    theirs = subprocess.run(command, capture_output=True, text=True, check=False)
    ours = find_login(quay.address, "team/sensor")
    assert (ours.username if ours else "", theirs.stdout.strip()) == (user, user), theirs.stderr


@pytest.mark.parametrize(("store", "user"), [("good", USER), ("empty", None)])
@pytest.mark.root
def test_credential_store_hides_the_files_own_login_as_in_docker(quay, write, store, user):
    write({DOCKER: {**login("stale"), "credsStore": store}})
    credentials = find_login(quay.address, "team/sensor")
    assert (credentials and credentials.username) == user


@pytest.mark.root
def test_helper_is_asked_for_docker_hub_by_dockers_name(write):
    write({DOCKER: {"credHelpers": {"https://index.docker.io/v1/": "hub"}}})
    assert find_login("registry-1.docker.io", "team/sensor").username == "hub"


@pytest.mark.parametrize("content", ["hunter2", *({"credsStore": name} for name in ("broken", "garbled", "absent"))])
@pytest.mark.root
def test_unusable_file_or_helper_is_named_but_not_quoted(quay, write, content):
    write({DOCKER: content})
    with pytest.raises(RejectedError, match=DOCKER) as raised:
        find_login(quay.address, "team/sensor")
    assert "hunter2" not in raised.value.reason


@pytest.mark.parametrize("content", [login(USER), {"credsStore": "token"}])
@pytest.mark.root
def test_first_push_to_a_repository_succeeds(quay, write, tmp_path, content):
    write({PODMAN: "", DOCKER: content})
    done = publish(quay, tmp_path)
    assert (done.returncode, done.stdout[:7]) == (0, "sha256:"), done.stderr


@pytest.mark.root
def test_wrong_password_is_still_refused(quay, write, tmp_path):
    write({DOCKER: login(USER, password="wrong")})
    assert "use a login that may pull from and push to" in publish(quay, tmp_path).stderr


@pytest.fixture(scope="module")
def pass_helper():
    return build(PASS_HELPER)


@pytest.mark.exhaustive
def test_docker_login_with_a_real_credential_store(quay, pass_helper, write, tmp_path):
    (tmp_path / pass_helper.name).symlink_to(pass_helper)
    write({DOCKER: {"credsStore": "pass"}})
    script = f"""
        gpg --batch --passphrase '' --quick-generate-key test future-default; pass init test
        export SSL_CERT_FILE={quay.ca_file} DOCKER_HOST=unix://$HOME/none
        echo {PASSWORD} | docker login --username {USER} --password-stdin {quay.address}
    """
    try:
        subprocess.run(["sh", "-euc", script], check=True)
        assert json.loads((tmp_path / DOCKER).read_text())["auths"] == {quay.address: {}}
        assert find_login("other.example", "team/sensor") is None
        done = publish(quay, tmp_path)
        assert done.returncode == 0, done.stderr
    finally:
        subprocess.run(["gpgconf", "--kill", "all"], check=True)
