"""Nodes on a real network whose MTU is smaller than loopback's."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from podwire.emulator.net.udp.real_mtu import real_mtu
from podwire.emulator.net.udp.underlay_socket import UnderlaySocket

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a network namespace"),
]
MTU = 1450


def send_batches() -> None:
    """Send batches of datagrams below and above the MTU; runs in a new namespace."""
    subprocess.run(["ip", "link", "set", "lo", "mtu", str(MTU), "up"], check=True)
    assert real_mtu("127.0.0.1") == MTU
    assert real_mtu("192.0.2.1") is None
    sender, receiver = UnderlaySocket(("127.0.0.1", 0)), UnderlaySocket(("127.0.0.1", 0))
    for size in (1400, MTU + 50, 1400, 9000, MTU - 27):
        payload = b"".join(bytes([number]) * size for number in range(20))
        sender.send(receiver.address, payload, size)
        assert not sender.backlogged
        received = b""
        while (batch := receiver.receive()) is not None:
            received += batch.payload
        assert received == payload, size
        assert (sender.send_drops, sender.last_error) == (0, "")
    # Segments that fit are still sent in one call.
    assert sender.gso


def test_datagrams_that_do_not_fit_the_device_arrive_in_fragments() -> None:
    argv = ["unshare", "-n", sys.executable, "-c", f"import {__name__} as t; t.send_batches()"]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
