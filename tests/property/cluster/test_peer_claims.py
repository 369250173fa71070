"""After any reports, a node's peers are the newest claims of each host socket."""

from __future__ import annotations

from unittest.mock import Mock

from hypothesis import example, given
from hypothesis import strategies as st

from podwire.agents.node.peers import Peers
from podwire.agents.node_base.underlay_map import UnderlayEntry, socket_of
from podwire.emulator.net.link import PeerTable

Change = tuple[list[tuple[int, int]], list[int]]
NODES = st.integers(1, 4)
OWN_SOCKET = 0
CLAIMS = st.tuples(NODES, st.integers(OWN_SOCKET, 3))
CHANGES = st.lists(st.tuples(st.lists(CLAIMS, max_size=4), st.lists(NODES, max_size=2)))


def entry(node: int, socket: int, shared_host: bool) -> UnderlayEntry:
    host, port = ("127.0.0.1", 4000 + 2 * socket) if shared_host else (f"127.9.1.{socket}", 4000)
    return UnderlayEntry(f"n{node}", f"10.0.0.{node}", "02:00:00:00:00:01", host, port, port + 1)


@given(CHANGES, st.booleans())
@example([([(1, 1), (2, 2)], []), ([(1, 2), (2, 1)], [])], False)
@example([([(1, 1), (2, 1), (3, 1)], []), ([], [3]), ([(2, 2)], [])], False)
def test_the_table_equals_one_computed_from_all_reports(
    changes: list[Change], shared_host: bool
) -> None:
    own, env = entry(0, OWN_SOCKET, shared_host), Mock()
    config = Mock(host=own.underlay, carrier_port=own.carrier_port, shared_host=shared_host)
    table = PeerTable(Mock(), shared_host, None)
    peers = Peers(config, env, table, Mock(), set())
    reports: dict[int, UnderlayEntry] = {}
    # What a pod network knows from the results.
    followed: dict[str, UnderlayEntry] = {}
    for claims, withdrawn in changes:
        removed = [reports.pop(node) for node in withdrawn if node in reports]
        up = [entry(node, socket, shared_host) for node, socket in claims]
        for (node, _), each in zip(claims, up, strict=True):
            reports.pop(node, None)
            reports[node] = each

        current, lost = peers.change(up, removed)

        followed |= {each.ip: each for each in current}
        for each in lost:
            assert followed.pop(each.ip) == each
        newest = {
            socket_of(each): each for each in reports.values() if socket_of(each) != socket_of(own)
        }
        assert set(followed.values()) == set(newest.values())
        assert {peer.carrier: peer.ip for peer in table.peers()} == {
            socket: each.ip_number for socket, each in newest.items()
        }
    env.log.error.assert_not_called()
    # In a terminal, an event would read as something that the pod network has detected.
    env.log_event.assert_not_called()
