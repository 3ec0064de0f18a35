"""Run on a release's source: print what its keadm makes of the records and requests below a root."""

import json
import sys

from beehive.errors import ConfigError
from modules.upgrader.config import Config
from modules.upgrader.host.layout import Layout
from tests.compat.internals import internal

if __name__ == "__main__":
    load_record = internal("modules.upgrader.tool.record:load_record")
    read_request = internal("modules.upgrader.tool.request:read_request")
    layout = Layout(Config(root=sys.argv[1]))
    read = [f"record {path.stem}" for path in layout.records.iterdir() if load_record(layout, path.stem)]
    for path in layout.requests.iterdir():
        try:
            read_request(path)
        except ConfigError:
            continue
        read.append(f"request {path.stem}")
    json.dump(sorted(read), sys.stdout)
