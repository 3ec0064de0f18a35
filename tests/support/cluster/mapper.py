"""Sends one request to EdgeCore's own MQTT broker, as a mapper would, and prints the answer.

Usage: ``mapper.py TOPIC PAYLOAD``, in the host's network namespace. It needs only the standard library.
"""

import socket
import sys
from typing import BinaryIO

_CONNECT, _PUBLISH, _SUBSCRIBE = 0x10, 0x30, 0x82


def _text(text: str) -> bytes:
    return len(text).to_bytes(2, "big") + text.encode()


def _packet(kind: int, body: bytes) -> bytes:
    high, low = divmod(len(body), 128)
    return bytes([kind, low | 128, high] if high else [kind, low]) + body


def _receive(stream: BinaryIO) -> bytes:
    stream.read(1)
    length, shift, digit = 0, 0, 128
    while digit & 128:
        (digit,) = stream.read(1)
        length, shift = length | (digit & 127) << shift, shift + 7
    return stream.read(length)


def ask(topic: str, payload: str) -> bytes:
    """Publish the payload, and return the first message on the topic's `/result`."""
    result = _text(f"{topic}/result")
    answers = []
    with socket.create_connection(("127.0.0.1", 1884), timeout=20) as broker, broker.makefile("rb") as stream:
        for request in (
            _packet(_CONNECT, _text("MQTT") + b"\x04\x02\x00\x3c" + _text("mapper")),
            _packet(_SUBSCRIBE, b"\x00\x01" + result + b"\x00"),
            _packet(_PUBLISH, _text(topic) + payload.encode()),
        ):
            broker.sendall(request)
            answers.append(_receive(stream))
    return answers[-1].removeprefix(result)


if __name__ == "__main__":
    sys.stdout.buffer.write(ask(*sys.argv[1:]))
