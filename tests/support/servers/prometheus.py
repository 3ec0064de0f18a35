"""A real Prometheus, and an exporter whose metrics a test computes."""

import json
import threading
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from beehive_demo.cloud import reserved_port
from tests.support.servers.processes import Daemon


class Prometheus:
    """A Prometheus that scrapes `targets`, the addresses by job name, every second.

    With `start=False`, its URL refuses connections until `start` is called. `web` is its web configuration, with TLS
    and users. Only `start`, `url` and `process` work with one.
    """

    def __init__(
        self,
        directory: Path,
        port: int,
        targets: dict[str, list[str]],
        rules: Path | None = None,
        *,
        start: bool = True,
        web: dict[str, Any] | None = None,
    ) -> None:
        self.url, self._is_guarded = f"{'https' if web else 'http'}://127.0.0.1:{port}", bool(web)
        scrapes = [
            {"job_name": name, "scrape_interval": "1s", "static_configs": [{"targets": addresses}]}
            for name, addresses in targets.items()
        ]
        rule_files = [str(rules)] if rules else []
        config = {"global": {"evaluation_interval": "1s"}, "rule_files": rule_files, "scrape_configs": scrapes}
        (directory / "prometheus.yml").write_text(json.dumps(config))
        flags = (f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/data",
                 f"--web.listen-address=127.0.0.1:{port}")  # fmt: skip
        if web:
            (directory / "web.yml").write_text(json.dumps(web))
            flags += (f"--web.config.file={directory}/web.yml",)
        self._directory = directory
        self.process = Daemon("prometheus", ["/usr/bin/prometheus", *flags], directory)
        if start:
            self.start()

    def start(self) -> None:
        self.process.start(self._is_ready, 90)

    def _is_ready(self) -> bool:
        if self._is_guarded:
            return "Server is ready" in (self._directory / "prometheus.log").read_text()
        return urllib.request.urlopen(f"{self.url}/-/ready", timeout=5).status == 200

    def ask(self, path: str, **query: str) -> Any:
        url = f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(query)}"
        with urllib.request.urlopen(url, timeout=30) as answer:
            return json.load(answer)["data"]

    def query(self, text: str) -> Any:
        return self.ask("query", query=text)["result"]

    def value(self, text: str) -> float:
        found = self.query(text)
        assert len(found) == 1, (text, found)
        return float(found[0]["value"][1])


@contextmanager
def scraping(directory: Path, metrics: Callable[[], str]) -> Iterator[Prometheus]:
    """Yield a Prometheus that has not been started, and that will scrape what `metrics` returns."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = metrics().encode()
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as exporter:
        directory.mkdir()
        targets = {"hosts": [f"127.0.0.1:{exporter.server_port}"]}
        prometheus = Prometheus(directory, reserved_port(exporter), targets, start=False)
        threading.Thread(target=exporter.serve_forever, daemon=True).start()
        try:
            yield prometheus
        finally:
            prometheus.process.stop()
            exporter.shutdown()
