"""The ports, order and timing of libc's queries, with and without lost responses."""

from __future__ import annotations

import asyncio
import contextlib
import random

import dns.message
import dns.rdatatype
import dns.rrset
import pytest

from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.userland.dns.queries import look_up
from tests.support.net.kernel_timers import KernelTimers


class Server(asyncio.DatagramProtocol):
    """Responds after a second, except to the queries in ``lost``; logs ``TYPE@second:socket``."""

    def __init__(self, lost):
        self.lost, self.seen, self.ports = lost, [], {}
        self.began = asyncio.get_running_loop().time()

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, data, addr):
        loop = asyncio.get_running_loop()
        query = dns.message.from_wire(data)
        kind = dns.rdatatype.to_text(query.question[0].rdtype)
        port = self.ports.setdefault(addr[1], len(self.ports))
        self.seen.append(f"{kind}@{round(loop.time() - self.began, 1):g}:{port}")
        response = dns.message.make_response(query)
        if kind == "A":
            response.answer.append(dns.rrset.from_text("web.", 30, "IN", "A", "10.0.0.9"))
        if len(self.seen) not in self.lost:
            loop.call_later(1, self.transport.sendto, response.to_wire(), addr)


@pytest.mark.parametrize(
    ("libc", "option", "lost", "seen"),
    [
        ("glibc", "", (), "A@0:0 AAAA@0:0"),
        ("glibc", "single-request", (), "A@0:0 AAAA@1:0"),
        ("glibc", "single-request-reopen", (), "A@0:0 AAAA@1:1"),
        ("glibc", "", (2,), "A@0:0 AAAA@0:0 A@5:0 AAAA@6:0"),
        ("glibc", "", (1,), "A@0:0 AAAA@0:0 A@5:0 AAAA@6:0"),
        ("glibc", "", (1, 2), "A@0:0 AAAA@0:0 A@5:1 AAAA@5:1"),
        ("glibc", "", (2, 4, 6), "A@0:0 AAAA@0:0 A@5:0 AAAA@6:0 A@10:1 AAAA@11:2"),
        ("musl", "single-request use-vc", (), "A@0:0 AAAA@0:0"),
        ("musl", "", (2,), "A@0:0 AAAA@0:0 AAAA@2.5:0"),
    ],
)
def test_queries(libc, option, lost, seen):
    async def scenario():
        kernel = Kernel("n", clock=loop.time, rng=random.Random(1))
        KernelTimers(kernel)
        kernel.root.link_set("lo", up=True)
        network = StackNetwork(kernel.root, loop)
        _, server = await network.create_datagram_endpoint(lambda: Server(lost), ("127.0.0.1", 53))
        config = f"nameserver 127.0.0.1\noptions {option}\n"
        assert await look_up(network, "web.", config, libc, random.Random(1)) == ["10.0.0.9"]
        return " ".join(server.seen)

    with contextlib.closing(SimLoop()) as loop:
        assert loop.run_until_complete(scenario()) == seen
