"""Limits the bandwidth of a pod, as CNI's plugin ``bandwidth`` does."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.plain import Veth
from podwire.emulator.net.stack.devices.qdisc import Qdisc, TokenBucket, configure

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device

# The bytes that pass without delay; enough for a frame of any MTU.
BURST_BYTES: Final = 66 * 1024
# How long further packets may wait.
LATENCY_S: Final = 0.025


def limit_rates(device: Device | None, ingress: int, egress: int) -> None:
    """Put a token bucket at each end of a pod's veth pair whose rate in bit/s is not 0."""
    if not (ingress or egress):
        return
    if not isinstance(device, Veth) or device.peer is None:
        raise UsageError("a bandwidth limit needs a pod whose interface is a veth")
    for sender, rate in ((device.peer, ingress), (device, egress)):
        if rate:
            limit = BURST_BYTES + round(rate / 8 * LATENCY_S)
            bucket = TokenBucket(Impairment(rate=rate), sender.ns.kernel.rng, limit, BURST_BYTES)
            configure(sender, Qdisc("tbf", 1, bucket, is_of_pod=True), sender.features_off)
