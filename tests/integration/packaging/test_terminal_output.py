"""Escape sequences in a job that no webhook has seen, and in its status, do not reach the terminal."""

import contextlib
import json
import os
import pty
import subprocess

import yaml

from beehive_demo.children import COMMAND
from tests import TOP

PATH = "a\x1b]0;title\x07\x9b2J\u202e\nforged"
REASON = "b\u202e"


def on_terminal(*arguments, **environment):
    ours, theirs = pty.openpty()
    variables = os.environ | {"TERM": "xterm", "COLUMNS": "200", "CI": "", "NO_COLOR": ""} | environment
    shown = b""
    with subprocess.Popen((*COMMAND, *arguments), stdout=theirs, stderr=theirs, env=variables):
        os.close(theirs)
        with contextlib.suppress(OSError):
            while data := os.read(ours, 65536):
                shown += data
    os.close(ours)
    return shown.decode()


def test_text_of_a_job_is_escaped_and_documents_keep_their_values(own_apiserver):
    server = own_apiserver
    server.kubectl("apply", "--server-side", "-f", str(TOP / "configs/crd"))
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    head = {"apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "ConfigUpdateJob", "metadata": {"name": "odd"}}
    server.apply(head | {"spec": {"updateFields": {PATH: REASON}, "nodeNames": ["edge-1"]}})
    entry = {"nodeName": "edge-1", "phase": "Failure", "reasonCode": "FromALaterRelease", "reason": PATH}
    status = json.dumps({"status": {"phase": "Failure", "total": 1, "failed": 1, "nodeStatus": [entry]}})
    server.kubectl("patch", "configupdatejob", "odd", "--subresource=status", "--type=merge", "-p", status)

    def job(command, **environment):
        shown = on_terminal("job", *command.split(), "--kubeconfig", str(server.kubeconfig), **environment)
        assert not [one for one in ("\x1b]", "\x07", "\x9b", "\u202e") if one in shown], command
        return shown

    for shown in (job("list"), job("describe odd", PYTHONIOENCODING="ascii")):
        assert "a\\u001b]0;title" in shown
        assert "\nforged" not in shown
    watched = job("watch odd")
    assert "a\\u001b]0;title" in watched
    assert "\x1b[" in watched, "the display still draws"
    assert json.loads(job("describe odd -o json"))["spec"]["updateFields"] == {PATH: REASON}
    assert yaml.safe_load(job("describe odd -o yaml"))["spec"]["updateFields"] == {PATH: REASON}
