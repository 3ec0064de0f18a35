"""The rules that keep a starting EdgeCore from CloudCore, and the Node by which it admits its Pods meanwhile."""

import json
import re
import sqlite3
from contextlib import closing
from types import SimpleNamespace

import pytest

from modules.upgrader.pods import desired, firewall

SYN = "OUTPUT -p tcp --syn --dport 443"


def rules(tmp_path, hub, cgroup=""):
    config = tmp_path / "edgecore.yaml"
    config.write_text(json.dumps({"modules": {"edgeHub": hub}}))
    script = firewall.close_cloud(SimpleNamespace(config=config), cgroup)
    return re.findall(r"(ip6?tables) -w 10 -I (.*?) -m comment", script)


@pytest.mark.parametrize(
    ("server", "expected"),
    [
        ("192.0.2.1:443", [("iptables", f"{SYN} -d 192.0.2.1")]),
        ("[2001:db8::1]:443", [("ip6tables", f"{SYN} -d 2001:db8::1")]),
        ("cloud.example:443", [("iptables", SYN), ("ip6tables", SYN)]),
        ("cloud.example", []),
        ("[::1", []),
        ("cloud.example:port", []),
    ],
)
def test_rule_needs_no_name_server(tmp_path, server, expected):
    assert rules(tmp_path, {"websocket": {"server": server}}) == expected


def test_edgecore_without_a_hub_gets_no_rule(tmp_path):
    assert rules(tmp_path, {"enable": False, "websocket": {"server": "192.0.2.1:443"}}) == []


def test_quic_loses_the_answers(tmp_path):
    hub = {"websocket": {"enable": False}, "quic": {"server": "192.0.2.1:10001"}}

    assert rules(tmp_path, hub) == [("iptables", "INPUT -p udp --sport 10001 -s 192.0.2.1")]
    assert rules(tmp_path, hub, "/system.slice/edgecore.service") == []


@pytest.mark.parametrize("versions", [{"default": 9, "null": 10}, {"default": 10, "null": 9}, {"null": 10}])
def test_each_version_finds_the_newest_node(tmp_path, versions):
    def node(version):
        return json.dumps({"metadata": {"name": "edge-7", "resourceVersion": str(version)}})

    with closing(sqlite3.connect(tmp_path / "edgecore.db")) as database:
        with database:
            database.execute("CREATE TABLE meta (key PRIMARY KEY, type, value)")
            for namespace, version in versions.items():
                database.execute("INSERT INTO meta VALUES (?, 'node', ?)", (f"{namespace}/node/edge-7", node(version)))

        desired.align_node_copies(tmp_path / "edgecore.db")

        rows = dict(database.execute("SELECT key, value FROM meta"))
    assert rows == {"default/node/edge-7": node(10), "null/node/edge-7": node(10)}
