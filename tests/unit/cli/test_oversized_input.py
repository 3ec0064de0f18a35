"""Input beyond the stated limits is refused with a message, within 2 GB of memory and 30 s of CPU."""

import subprocess
import sys

import pytest

LIMITED = ("prlimit", f"--as={2 << 30}", "--cpu=30", sys.executable, "-m", "beehive_cli")
BOMB = "a0: &a0 [x, x]\n" + "".join(f"a{n}: &a{n} [{f'*a{n - 1}, ' * 9}]\n" for n in range(1, 30))
INPUTS = {
    "large": (None, "larger than 8 MiB"),
    "aliases": (BOMB, "more than 500,000 values"),
    "long aliased text": (f"a: &a {'x' * 4_000_000}\nb: [{'*a, ' * 100_000}]", "more than 500,000 values"),
    "deep": ("[" * 4_000_000, "nested too deeply"),
    "deep JSON": ('{"a":' * 1_000_000, "nested too deeply"),
    "deep through aliases": (
        "a0: &a0 []\n" + "".join(f"a{n}: &a{n} [*a{n - 1}]\n" for n in range(1, 500)),
        "too deeply",
    ),
}


@pytest.mark.parametrize(
    ("command", "case"),
    [*(("job validate", case) for case in INPUTS), ("job plan -f", "aliases"), ("config check", "large")],
)
def test_refused(tmp_path, command, case):
    text, message = INPUTS[case]
    with (tmp_path / "input").open("w") as file:
        file.write(text) if text else file.truncate(200 << 20)
    done = subprocess.run([*LIMITED, *command.split(), tmp_path / "input"], capture_output=True, text=True, check=False)
    assert done.returncode in (1, 78), done.stderr
    assert message in done.stdout + done.stderr
