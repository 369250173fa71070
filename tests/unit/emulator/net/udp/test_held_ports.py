"""Ports that one user holds on all addresses."""

from __future__ import annotations

import socket
import sys

import pytest

from podwire.emulator.net.udp.held_ports import HeldPorts, candidates
from tests.support.loopback import OWN_PREFIX

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="nobody is kept out elsewhere")


def test_two_nodes_of_a_cluster_hold_the_same_ports() -> None:
    # The ports follow from the range, so no concurrent test holds them.
    first, second = HeldPorts.hold(f"{OWN_PREFIX}.1.1", 4), HeldPorts.hold(f"{OWN_PREFIX}.1.2", 4)
    assert first is not None
    assert second is not None
    assert first.ports == second.ports
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        # As a socket of another user, which cannot share the port.
        with pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", first.ports[0]))
        first.close()
        with pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", first.ports[0]))
        second.close()
        other.bind(("127.0.0.1", first.ports[0]))
        third = HeldPorts.hold(f"{OWN_PREFIX}.1.1", 4)
        assert third is not None
        assert third.ports != first.ports
        third.close()


def test_clusters_try_different_ports_of_linux_range() -> None:
    tried = [set(next(candidates(f"127.{block}.1.1", 4))) for block in range(256)]
    assert len(set.union(*tried)) == 4 * 256
    every = [port for block in (0, 255) for r in candidates(f"127.{block}.1.1", 4) for port in r]
    assert min(every) >= 32768
    assert max(every) <= 60999


def test_beyond_loopback_ports_are_not_held() -> None:
    assert HeldPorts.hold("10.0.0.1", 4) is None
