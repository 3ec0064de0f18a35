"""A chat service for Apprise's `json://`: `chat.py ADDRESS PORT FILE`. It appends each message to the file."""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer


def start(network, address, messages):
    """Serve on port 8099 of the address in the network, and return the file that receives the messages."""
    messages.touch()
    network.start("chat", sys.executable, __file__, address, "8099", messages)
    return messages


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        with open(sys.argv[3], "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])) + b"\n")
        self.send_response(200)
        self.end_headers()


if __name__ == "__main__":
    HTTPServer((sys.argv[1], int(sys.argv[2])), _Handler).serve_forever()
