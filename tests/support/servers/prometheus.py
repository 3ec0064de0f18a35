"""A real Prometheus server."""

import json
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

import yaml

from tests.support.servers.processes import Daemon


class Prometheus:
    """A Prometheus that scrapes `targets`, the addresses by job name, every second."""

    def __init__(self, folder: Path, port: int, targets: dict[str, list[str]], rules: Path) -> None:
        self.url = f"http://127.0.0.1:{port}"
        scrapes = [
            {"job_name": name, "scrape_interval": "1s", "static_configs": [{"targets": addresses}]}
            for name, addresses in targets.items()
        ]
        config = {"global": {"evaluation_interval": "1s"}, "rule_files": [str(rules)], "scrape_configs": scrapes}
        (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        flags = (f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data",
                 f"--web.listen-address=127.0.0.1:{port}")  # fmt: skip
        self.process = Daemon("prometheus", ["/usr/bin/prometheus", *flags], folder)
        self.process.start(lambda: urllib.request.urlopen(f"{self.url}/-/ready", timeout=5).status == 200)

    def ask(self, path: str, **query: str) -> Any:
        url = f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(query)}"
        with urllib.request.urlopen(url, timeout=10) as answer:
            return json.load(answer)["data"]

    def query(self, text: str) -> Any:
        return self.ask("query", query=text)["result"]

    def value(self, text: str) -> float:
        found = self.query(text)
        assert len(found) == 1, (text, found)
        return float(found[0]["value"][1])
