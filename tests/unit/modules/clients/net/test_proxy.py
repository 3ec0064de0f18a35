"""The choice of a proxy follows Go's rules, and a proxy's password is never shown."""

import pytest

from beehive.errors import UnavailableError
from modules.clients.net.proxy import choose, for_hub, parse


@pytest.mark.parametrize(
    ("url", "no_proxy", "direct"),
    [
        ("https://localhost:5000", "", True),
        ("https://127.8.9.1", "", True),
        ("https://[::1]", "", True),
        ("https://a.example", "", False),
        ("https://a.example", "*", True),
        ("https://10.1.2.3:6443", "10.0.0.0/8", True),
        ("https://11.1.2.3", "10.0.0.0/8", False),
        ("https://[fd00::5]", "fd00::/8", True),
        ("https://a.example", "fd00::/8,10.0.0.0/99,,:", False),
        ("https://[fd00::5]:443", "fd00::5", True),
        ("https://[fd00::5]:444", "[fd00::5]:443", False),
        ("https://10.1.2.3", "10.1.2.3:443", True),
        ("https://10.1.2.3", "2.3", False),
        ("https://a.example", " other , A.EXAMPLE ", True),
        ("https://b.a.example", "a.example", True),
        ("https://ba.example", "a.example", False),
        ("https://a.example", ".a.example", False),
        ("https://b.a.example", ".a.example", True),
        ("https://b.a.example", "*.a.example", True),
        ("wss://a.example:10000", "a.example:10000", True),
        ("wss://a.example:10000", "a.example:443", False),
    ],
)
def test_exceptions(url, no_proxy, direct):
    assert (choose(url, "", {"HTTPS_PROXY": "proxy:3128", "no_proxy": no_proxy}) is None) == direct


def test_variable_depends_on_the_scheme_and_upper_case_wins():
    environment = {"HTTPS_PROXY": "upper:1", "https_proxy": "lower:1", "http_proxy": "plain:1", "ALL_PROXY": "all:1"}
    assert choose("https://a.example", "", environment).url == "http://upper:1"
    assert choose("http://a.example", "", environment).url == "http://plain:1"
    assert choose("https://a.example", "", {"ALL_PROXY": "all:1", "HTTP_PROXY": "plain:1"}) is None


def test_configured_proxy_has_exceptions_except_for_the_hub():
    environment = {"HTTPS_PROXY": "other:1", "NO_PROXY": "near.example"}
    assert choose("http://far.example", "ours:1", environment).url == "http://ours:1"
    assert choose("https://near.example", "ours:1", environment) is None
    assert for_hub("wss://near.example", "ours:1", environment).url == "http://ours:1"


@pytest.mark.parametrize(
    "text",
    [
        "socks5://bee:hunter2@p:1",
        "http://bee:hunter2@p:port",
        "http://bee:1/hunter2@p:1",
        "bee:hunter2@[",
        "bee:hunter2@",
    ],
)
def test_invalid_proxy_names_its_variable_but_not_its_password(text):
    with pytest.raises(UnavailableError, match="HTTPS_PROXY") as error:
        choose("https://a.example", "", {"HTTPS_PROXY": text})
    assert "hunter2" not in str(error.value)


def test_proxy_prints_without_its_password():
    proxy = parse("bee:hunter2@p:1/")
    assert (proxy.url, str(proxy), repr(proxy)) == ("http://bee:hunter2@p:1", "http://p:1", "http://p:1")
