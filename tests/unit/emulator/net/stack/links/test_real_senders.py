"""The notices with which a node names the pods that it has masqueraded."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.devices.real_senders import MAX_REMEMBERED, RealSenders
from podwire.emulator.net.stack.netfilter.conntrack.connection import Tuple
from podwire.emulator.net.stack.packet import TCP

if TYPE_CHECKING:
    from collections.abc import Callable

POD, NODE, ENTRY, INTERNET = map(parse_ip, ("10.2.0.2", "10.0.0.1", "10.0.0.2", "192.0.2.1"))
KEY = Tuple(TCP, NODE, ENTRY, 40000, 30080)


class Nodes:
    """A pod's node, and the node whose NodePort the pod calls."""

    def __init__(self) -> None:
        self.changed: list[str] = []
        self.own, self.entry = (
            RealSenders(self._node_of, self._notify, partial(self.changed.append, name))
            for name in ("own", "entry")
        )
        self._notices: list[tuple[Tuple, int, Callable[[], None]]] = []

    def _node_of(self, address: int) -> str:
        return "entry" if address == ENTRY else ""

    def _notify(self, node: str, key: Tuple, sender: int, done: Callable[[], None]) -> None:
        self._notices.append((key, sender, done))

    def deliver(self) -> None:
        for key, sender, done in self._notices:
            self.entry.receive(key, sender)
            done()
        self._notices.clear()


def test_packets_wait_in_order_until_the_other_node_knows_their_sender() -> None:
    nodes, sent = Nodes(), list[bytes]()
    for data in (b"1", b"2"):
        assert nodes.own.announce(KEY, POD)
        nodes.own.hold(KEY, partial(sent.append, data))
    assert (sent, nodes.entry.of(KEY)) == ([], NODE)
    nodes.deliver()
    assert (sent, nodes.entry.of(KEY)) == ([b"1", b"2"], POD)
    assert not nodes.own.announce(KEY, POD)
    assert nodes.changed == ["own", "entry"]


def test_a_connection_that_reuses_a_tuple_is_not_taken_for_the_pod() -> None:
    nodes = Nodes()
    for sender in (POD, 0):
        assert nodes.own.announce(KEY, sender)
        nodes.deliver()
    assert nodes.entry.of(KEY) == NODE


def test_other_traffic_needs_no_notice() -> None:
    nodes = Nodes()
    assert not nodes.own.announce(KEY, 0)
    assert not nodes.own.announce(KEY._replace(dst=INTERNET), POD)


def test_a_forgotten_notice_is_sent_again() -> None:
    nodes = Nodes()
    for offset in range(MAX_REMEMBERED + 1):
        nodes.own.announce(KEY._replace(sport=KEY.sport + offset), POD)
        nodes.deliver()
    assert nodes.entry.of(KEY) == NODE
    assert nodes.own.announce(KEY, POD)
