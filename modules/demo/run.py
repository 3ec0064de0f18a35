"""The top level of `beehive demo`: set up a scenario, run it and report the result."""

import contextlib
import json
import shutil
import signal
import sys
import tempfile
from collections.abc import Iterator
from fractions import Fraction
from pathlib import Path

from rich.console import Console

from modules.console.screen import columns
from modules.console.table import beside, folded
from modules.console.view import summary
from modules.demo.cluster import running
from modules.demo.display import Lines, LiveTable, Show, ended, rows, wants_terminal
from modules.demo.runner import JOB, Played, Stage
from modules.demo.scenarios import NEW, OLD, SCENES, Scene

_UNCUT = 1000
"""The line width without a terminal, which is large enough that no message is wrapped."""


def run(scene_name: str, *, as_json: bool, keep: bool) -> int:
    """Run a scenario and print the result. Return 0 if it ended as expected, otherwise 1."""
    scene = SCENES[scene_name]
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, _stop)
    # A process that a script starts in the background inherits SIGINT as ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with _directory() as directory, running(directory) as cluster:
        stage = Stage(scene, directory, cluster)
        try:
            _say(_opening(scene), quiet=as_json)
            stage.set_up()
            with _show(scene, stage, as_json) as show:
                played = stage.play(show.look)
            good = not played.wrong()
            _tell(scene_name, played, stage, as_json)
            if keep:
                _keep_running(directory)
        finally:
            stage.end()
    return 0 if good else 1


def _opening(scene: Scene) -> str:
    told = (
        f" Beehive demo: 1 cluster (embedded), {len(scene.hosts)} edge hosts, {OLD} → {NEW}, "
        f"{scene.concurrency} at a time, tolerance {scene.tolerate}", f" ({scene.title})", "",
    )  # fmt: skip
    return "\n".join(folded(told, columns()))


def _say(text: str, *, quiet: bool) -> None:
    print(text, file=sys.stderr if quiet else sys.stdout, flush=True)


def _show(scene: Scene, stage: Stage, as_json: bool) -> Show:
    if as_json or not wants_terminal():
        return Lines(stage.notes)
    tolerated = int(Fraction(scene.tolerate.removesuffix("%")) * len(scene.hosts) / 100)
    return LiveTable(tolerated, lambda name: stage.hosts[name].answers(), stage.notes)


def _tell(name: str, played: Played, stage: Stage, as_json: bool) -> None:
    if as_json:
        print(json.dumps({"scene": name, **played.told()}), flush=True)
        return
    console = Console(highlight=False, soft_wrap=True, markup=False)
    table = rows(played.job, lambda name: stage.hosts[name].answers(), stage.notes)
    for line in ended(played.job, table, columns() or _UNCUT):
        console.print(line)
    told = ["", summary(played.job, played.seconds), *_verdict(played.wrong())]
    for text in folded(told, columns()):
        console.print(text)
    if not played.wrong():
        ways = [(f"--scenario {scene}", SCENES[scene].title) for scene in _others(name)]
        for option, what in (*ways, ("--keep", "leave it running, with a kubeconfig for kubectl")):
            for text in beside(f"   beehive demo {option:<16}  ", what, columns() or _UNCUT):
                console.print(text)


def _verdict(wrong: list[str]) -> list[str]:
    if wrong:
        return [f" It did not end as told: {'; '.join(wrong)}. That is a defect. Please report it."]
    return [" It ended as told, and every host runs a complete version. Try next:"]


def _others(name: str) -> list[str]:
    """Return the two scenarios that follow this one."""
    names = [*SCENES, *SCENES]
    after = names.index(name) + 1
    return names[after : after + 2]


def _keep_running(directory: Path) -> None:
    """Keep the demo running until Ctrl-C."""
    with contextlib.suppress(KeyboardInterrupt, SystemExit):
        print(f"\n It runs on. Look at it with: kubectl --kubeconfig {directory}/kubeconfig get nuj {JOB} -o wide")
        print(" Ctrl-C ends it.", flush=True)
        signal.pause()


@contextlib.contextmanager
def _directory() -> Iterator[Path]:
    """Yield a temporary directory. Remove it afterwards, unless an error makes its logs worth keeping."""
    directory = Path(tempfile.mkdtemp(prefix="beehive-demo-"))
    try:
        yield directory
    except Exception:
        print(f"The logs are in {directory}.", file=sys.stderr)
        raise
    except BaseException:
        shutil.rmtree(directory, ignore_errors=True)
        raise
    shutil.rmtree(directory, ignore_errors=True)


def _stop(number: int, _: object) -> None:
    """Handle SIGTERM and SIGHUP like Ctrl-C, so that all child processes are stopped before exit."""
    raise SystemExit(128 + number)
