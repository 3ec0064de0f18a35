"""Run years, and print the score of each as a line of JSON."""

import argparse
import dataclasses
import json
import tempfile
from pathlib import Path

from tests.support.year.year import Year


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.support.year", description=__doc__)
    parser.add_argument("seeds", nargs="+", type=int, metavar="SEED")
    parser.add_argument("--hosts", type=int, default=200)
    parser.add_argument("--days", type=int, default=365)
    parser.add_argument("--years", type=int, default=1, help="from 3 on, one host returns from a warehouse")
    options = parser.parse_args()
    for seed in options.seeds:
        with tempfile.TemporaryDirectory() as name:
            score = Year(seed, Path(name), hosts=options.hosts, days=options.days, years=options.years).run()
            line = json.dumps({"seed": seed} | dataclasses.asdict(score))
        print(line, flush=True)  # noqa: T201


if __name__ == "__main__":
    main()
