"""A name server on the host's loopback that replaces the one of the host's network."""

from __future__ import annotations

import contextlib
import socketserver
import threading
from typing import TYPE_CHECKING, Any

import dns.flags
import dns.message
import dns.rrset

if TYPE_CHECKING:
    from collections.abc import Iterator

HERE = "127.0.0.1"
# As many addresses as no datagram of 512 bytes has room for.
LONG = [f"192.0.2.{number}" for number in range(1, 101)]
ADDRESSES = {"shop.example.": ["192.0.2.7"], "long.example.": LONG}


def answer_of(data: bytes, protocol: str) -> bytes:
    """Return the response to a query; over UDP, only TC if it does not fit."""
    query = dns.message.from_wire(data)
    reply = dns.message.make_response(query, recursion_available=True)
    name = query.question[0].name
    found = ADDRESSES.get(name.to_text(), [])
    if protocol == "udp" and found is LONG:
        reply.flags |= dns.flags.TC
    elif found and query.question[0].rdtype == 1:
        reply.answer.append(dns.rrset.from_text(name, 60, "IN", "A", *found))
    return reply.to_wire(max_size=65535)


class _Datagram(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        data, udp = self.request
        udp.sendto(answer_of(data, "udp"), self.client_address)


class _Connection(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        data = self.rfile.read(int.from_bytes(self.rfile.read(2)))
        answer = answer_of(data, "tcp")
        self.wfile.write(len(answer).to_bytes(2) + answer)


@contextlib.contextmanager
def outside_names() -> Iterator[int]:
    """Serve by UDP and TCP on one port, which is yielded."""
    tcp = socketserver.ThreadingTCPServer((HERE, 0), _Connection)
    port: int = tcp.server_address[1]
    with tcp, socketserver.UDPServer((HERE, port), _Datagram) as udp:
        servers: tuple[Any, ...] = (tcp, udp)
        for server in servers:
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield port
        finally:
            for server in servers:
                server.shutdown()
