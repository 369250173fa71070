"""The sockets through which a node reaches members on the host."""

from __future__ import annotations

import errno
from unittest.mock import Mock

from podwire.agents.gossip.node import host_sockets
from podwire.emulator.net.addr import parse_ip


def test_datagrams_are_dropped_until_the_host_has_the_address_again(monkeypatch) -> None:
    monkeypatch.setattr(host_sockets.HeldPorts, "hold_for", lambda *_: None)
    unbound, bound = Mock(bind=Mock(side_effect=OSError(errno.EADDRNOTAVAIL, ""))), Mock()
    guard = Mock(udp_socket=Mock(side_effect=[unbound, bound]))
    sockets = host_sockets.HostSockets("192.0.2.1", guard)
    for data in (b"lost", b"sent"):
        sockets.send(data, parse_ip("192.0.2.2"), 7946)
    unbound.close.assert_called_once()
    bound.sendto.assert_called_once_with(b"sent", ("192.0.2.2", 7946))
