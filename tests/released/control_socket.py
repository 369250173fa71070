"""A client of control sockets that shares no code with the product."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Any

import msgpack

from tests.released.checkout import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import Iterable


def ask(path: str, method: str) -> dict[str, Any]:
    """Return a control socket's first response to a call without parameters."""
    body = msgpack.packb({"id": 1, "method": method, "params": {}})
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(DEADLINE_S)
        connection.connect(path)
        connection.sendall(len(body).to_bytes(4, "big") + body)
        with connection.makefile("rb") as answers:
            size = int.from_bytes(answers.read(4), "big")
            answer: dict[str, Any] = msgpack.unpackb(answers.read(size))
    assert answer["id"] == 1
    return answer


def unknown(path: str, methods: Iterable[str]) -> list[str]:
    """Return the methods that a socket rejects like one that never existed."""
    refusal = ask(path, "sideways")["error"]
    return [
        each
        for each in methods
        if ask(path, each).get("error") == refusal.replace("sideways", each)
    ]
