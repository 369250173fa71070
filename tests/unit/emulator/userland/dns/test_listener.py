"""The whole server: bytes in, bytes out, also for what no client should send."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

import dns.message
import dns.rcode
import pytest

from podwire.emulator.userland.dns import listener
from podwire.emulator.userland.dns.core.message import Client
from podwire.emulator.userland.dns.core.plugins.forward import MAX_COPIES
from podwire.emulator.userland.dns.exchange import send_queries
from podwire.emulator.userland.dns.listener import DnsListener
from tests.support.net.dns_server import KUBERNETES, NameServer
from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    import asyncio

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.net.aio.stack import StackNetwork
    from tests.support.programs.image_pods import ImagePods

WEB = "web.default.svc.cluster.local"
CLIENT = Client("10.244.1.9", 40000, "udp")


class Wire:
    """Takes the place of the UDP socket."""

    def __init__(self, server: NameServer, network: StackNetwork | None = None) -> None:
        self.sent: list[bytes] = []
        clock = cast("Clock", self)
        self.listener = DnsListener(
            server.server, cast("StackNetwork", network), clock, server.log.append
        )
        self._port = server.server.ports["::", 53]

    def time(self) -> float:
        return 1_800_000_000.0

    def sendto(self, data: bytes, addr: tuple[str, int]) -> None:
        self.sent.append(data)

    def ask(self, data: bytes) -> bytes:
        """Return the response to a datagram; empty if there is none."""
        self.sent.clear()
        self.listener.receive(self._port, data, CLIENT, cast("asyncio.DatagramTransport", self))
        return b"".join(self.sent)

    def addresses(self, name: str, number: int = 7) -> list[str]:
        """The A records of a name."""
        query = dns.message.make_query(name, "A", id=number)
        reply = dns.message.from_wire(self.ask(query.to_wire()))
        assert query.is_response(reply)
        return [str(data) for rrset in reply.answer for data in rrset]


def question(*labels: bytes, kind: int = 1, rdclass: int = 1) -> bytes:
    """A request whose name need not be one."""
    name = b"".join(bytes([len(label)]) + label for label in labels)
    numbers = kind.to_bytes(2) + rdclass.to_bytes(2)
    return b"\0\7\1\0\0\1" + bytes(6) + name + b"\0" + numbers


MALFORMED = {
    "a label of 64 characters": question(b"a" * 64, b"cluster", b"local"),
    "a name of 256 characters": question(*[b"a" * 49] * 5, b"abcd"),
    "a pointer to itself": question()[:12] + b"\xc0\x0c\0\1\0\1",
    "two pointers in a circle": question()[:12] + b"\xc0\x0e\xc0\x0c\0\1\0\1",
    "a pointer beyond the end": question()[:12] + b"\xff\xff\0\1\0\1",
    "half a name": question(b"web", b"default")[:16],
    "no type": question(b"web")[:-4],
    "a header alone": question()[:12],
}


@pytest.mark.parametrize("data", MALFORMED.values(), ids=MALFORMED)
def test_malformed_queries_get_formerr(data: bytes) -> None:
    server = NameServer()
    server.add_service("web", "10.96.0.5")
    wire = Wire(server)
    reply = dns.message.from_wire(wire.ask(data))
    assert (reply.id, reply.rcode()) == (7, dns.rcode.FORMERR)
    assert wire.addresses(WEB) == ["10.96.0.5"]


@pytest.mark.parametrize(
    ("kind", "rdclass", "rcode"),
    [(255, 1, "NOERROR"), (65280, 1, "NOERROR"), (0, 1, "NOERROR"), (1, 3, "REFUSED"),
     (1, 255, "REFUSED"), (1, 4711, "REFUSED")],
)  # fmt: skip
def test_unusual_types_and_classes(kind: int, rdclass: int, rcode: str) -> None:
    server = NameServer()
    server.add_service("web", "10.96.0.5")
    wire = Wire(server)
    labels = [label.encode() for label in WEB.split(".")]
    reply = dns.message.from_wire(wire.ask(question(*labels, kind=kind, rdclass=rdclass)))
    assert (dns.rcode.to_text(reply.rcode()), reply.answer) == (rcode, [])
    assert wire.addresses(WEB) == ["10.96.0.5"]


def test_responses_are_cached_until_a_name_changes() -> None:
    server = NameServer()
    server.add_service("web", "10.96.0.5")
    wire = Wire(server)
    assert [wire.addresses(WEB, number) for number in (1, 2, 3)] == [["10.96.0.5"]] * 3
    assert wire.addresses("db.default.svc.cluster.local") == []
    server.add_service("db", "10.96.0.6")
    assert wire.addresses("db.default.svc.cluster.local") == ["10.96.0.6"]
    old = {"metadata": {"name": "web", "namespace": "default"}}
    server.names.service_changed(old, None)
    assert wire.addresses(WEB) == []
    assert sum(wire.listener.requests.values()) == 6


def test_responses_that_must_vary_are_not_cached() -> None:
    server = NameServer(KUBERNETES.replace(".:53 {", ".:53 {\nlog\nloadbalance\n"))
    server.add_service("web", "10.96.0.5")
    wire = Wire(server)
    assert [wire.addresses(WEB) for _ in range(3)] == [["10.96.0.5"]] * 3
    assert len(server.log) == 3

    server = NameServer(KUBERNETES.replace(".:53 {", ".:53 {\nloadbalance\n"))
    server.add_service("db", "None")
    server.add_endpoints("db", *({"addresses": [f"10.244.1.{n}"]} for n in range(2, 7)))
    wire = Wire(server)
    orders = {tuple(wire.addresses("db.default.svc.cluster.local")) for _ in range(20)}
    assert len(orders) > 5


def test_partial_messages_over_tcp_close_only_their_connection() -> None:
    query = dns.message.make_query(WEB, "A", id=7).to_wire()
    whole = len(query).to_bytes(2) + query
    server = NameServer()
    server.add_service("web", "10.96.0.5")

    async def scenario(pods: ImagePods) -> None:
        wire = Wire(server, pods.client)
        await wire.listener.start()
        for data, answers in ((whole[:1], 0), (whole[:20], 0), (b"\0\3abc", 0), (whole * 2, 2)):
            reader, writer = await pods.client.open_connection("127.0.0.1", 53)
            writer.write(data)
            writer.write_eof()
            answer = await reader.read()
            writer.close()
            assert answer.count(bytes([10, 96, 0, 5])) == answers
        wire.listener.close()

    in_virtual_time(scenario)


def test_requests_over_tcp_are_refused_at_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listener, "MAX_WAITING", 5)
    server = NameServer(".:53 {\nforward . 127.0.0.1\n}")
    query = dns.message.make_query("example.test", "A").to_wire()

    async def scenario(pods: ImagePods) -> None:
        wire = Wire(server, pods.client)
        await wire.listener.start()
        for lookups in (1, 2):
            (answer,) = await send_queries(
                pods.client, ("127.0.0.1", 53), [query], tcp=True, timeout_s=1
            )
            assert dns.message.from_wire(answer).rcode() == dns.rcode.REFUSED
            assert wire.listener.replies == {dns.rcode.REFUSED: 6 * lookups}
        wire.listener.close()

    in_virtual_time(scenario)


@pytest.mark.parametrize("tcp", [False, True])
@pytest.mark.parametrize(
    ("options", "rcode"),
    [("", dns.rcode.SERVFAIL), ("{\nmax_concurrent 900\n}", dns.rcode.REFUSED)],
)
def test_a_forwarding_loop_ends_after_a_few_rounds(options: str, rcode: int, tcp: bool) -> None:
    server = NameServer(f".:53 {{\nforward . 127.0.0.1 {options}\n}}")
    query = dns.message.make_query("example.test", "A").to_wire()

    async def scenario(pods: ImagePods) -> None:
        wire = Wire(server, pods.client)
        await wire.listener.start()
        for lookups in (1, 2):
            (answer,) = await send_queries(
                pods.client, ("127.0.0.1", 53), [query], tcp=tcp, timeout_s=1
            )
            assert dns.message.from_wire(answer).rcode() == rcode
            assert wire.listener.replies == {rcode: (MAX_COPIES + 1) * lookups}
        wire.listener.close()

    in_virtual_time(scenario)
