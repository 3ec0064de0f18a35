"""A real Prometheus on a reserved port, and an exporter whose metrics a test computes."""

import json
import threading
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from modules.demo.cloud import reserved_port
from tests.support.servers.processes import Daemon


class Prometheus:
    """A Prometheus that scrapes one target. Its URL refuses connections until `start`."""

    def __init__(self, folder: Path, target: str) -> None:
        folder.mkdir()
        address = f"127.0.0.1:{reserved_port(self)}"
        self.url = f"http://{address}"
        scrape = {"job_name": "hosts", "scrape_interval": "1s", "static_configs": [{"targets": [target]}]}
        (folder / "prometheus.yml").write_text(json.dumps({"scrape_configs": [scrape]}))
        flags = (f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data")
        self.process = Daemon("prometheus", ["/usr/bin/prometheus", *flags, f"--web.listen-address={address}"], folder)

    def start(self) -> None:
        self.process.start(lambda: urllib.request.urlopen(f"{self.url}/-/ready", timeout=5).status == 200, 90)

    def query(self, text: str) -> Any:
        url = f"{self.url}/api/v1/query?{urllib.parse.urlencode({'query': text})}"
        with urllib.request.urlopen(url, timeout=30) as answer:
            return json.load(answer)["data"]["result"]


@contextmanager
def scraping(folder: Path, metrics: Callable[[], str]) -> Iterator[Prometheus]:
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
        prometheus = Prometheus(folder, f"127.0.0.1:{exporter.server_port}")
        threading.Thread(target=exporter.serve_forever, daemon=True).start()
        try:
            yield prometheus
        finally:
            prometheus.process.stop()
            exporter.shutdown()
