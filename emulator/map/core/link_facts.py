"""The words for the properties and the state of a routed cluster's links."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.topology import MTU

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Device
    from podwire.emulator.net.topology import Port, Segment, Topology


def properties(segment: Segment, topology: Topology) -> list[str]:
    """Return what the cluster file sets for a link, such as "20 ms" and "MTU 1400"."""
    mtu = min((each.interface.mtu for each in topology.ports[segment.name]), default=MTU)
    jitter = f" ± {segment.jitter_s * 1000:g}" if segment.jitter_s else ""
    facts = (
        (segment.delay_s or jitter, f"{segment.delay_s * 1000:g}{jitter} ms"),
        (segment.rate, _bit_rate(segment.rate)),
        (segment.loss, f"{segment.loss:g} % loss"),
        (mtu != MTU, f"MTU {mtu}"),
    )
    return [fact for is_set, fact in facts if is_set]


def _bit_rate(bits_per_s: float) -> str:
    for unit in ("bit", "kbit", "Mbit"):
        if bits_per_s < 1000:
            return f"{bits_per_s:g} {unit}/s"
        bits_per_s /= 1000
    return f"{bits_per_s:g} Gbit/s"


def device_state(device: Device) -> str:
    """Return "up", "down" or "no carrier"."""
    if not device["up"]:
        return "down"
    return "up" if device["carrier"] else "no carrier"


def nic_state(port: Port, evidence: Evidence) -> str:
    """Return the ``device_state`` of an interface; "" if the machine has not reported it."""
    if node := evidence.nodes.get(port.machine.name):
        for device in node["namespaces"][0]["devices"]:
            if device["name"] == port.interface.name:
                return device_state(device)
    return ""
