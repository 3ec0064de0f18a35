"""Type the `console` blocks of a guide, and compare what the commands print with what the guide shows."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.support.manual.docs import pages, text_of
from tests.support.servers.build import KUBECTL, build

_BLOCK = re.compile(r"^```console\n(.*?)^```", re.MULTILINE | re.DOTALL)
_VARYING = re.compile(
    r"(?<![\w.-])(?:[0-9.]+ ?[smh])+\b|(?<=-)[0-9a-f]{5}\b|(?<=sha256:)\w+|\b[0-9-]{10}T\S+Z|(?<=revision: )\d+"
)
"""Durations, the hash in a job's name, digests, times, and the number of a host's last report."""


def _comparable(text):
    return [" ".join(_VARYING.sub("?", line).split()) for line in text.strip().splitlines()]


def fenced(name, language):
    """Return the guide's only code block in this language."""
    (block,) = re.findall(rf"```{language}\n(.*?)```", text_of(name), re.DOTALL)
    return block


def titled(name, title):
    """Return the guide's code block whose first line is a comment with this title."""
    text = text_of(name)
    (block,) = re.findall(rf"```\w+\n# {re.escape(title)}\n(.*?)```", text, re.DOTALL)
    return block


def type_guide(name, directory, kubeconfig, *, rewrite=False, push_to=None):
    """Run each command in `directory`. With `rewrite`, put the output into the guide instead of comparing it.

    `push_to` is the address of a registry without TLS, to which `image build` publishes instead of registry.example.
    """
    page = pages()[name]
    path = f"{build(KUBECTL).parent}:{Path(sys.executable).parent}:/usr/bin:/bin"
    environment = {**os.environ, "PATH": path, "KUBECONFIG": str(kubeconfig), "HOME": str(directory)}

    def type_block(block):
        typed = ""
        for command, shown in re.findall(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", block[1], re.MULTILINE):
            local = command.replace("build --image registry.example", f"build --plain-http --image {push_to}")
            done = subprocess.run(
                ["bash", "-o", "pipefail", "-c", local], cwd=directory, env=environment, stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=400, check=False,
            )  # fmt: skip
            if push_to:
                done.stdout = done.stdout.replace(push_to, "registry.example")
            assert done.returncode == 0, f"{command}\n{done.stdout}"
            assert rewrite or _comparable(done.stdout) == _comparable(shown), f"{command}\n{done.stdout}"
            typed += f"$ {command}\n{done.stdout}"
        return f"```console\n{typed}```"

    text, blocks = _BLOCK.subn(type_block, page.read_text())
    assert blocks
    if rewrite:
        page.write_text(text)
