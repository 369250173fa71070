"""The words for the properties and the state of a routed cluster's links."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.topology import MTU
from podwire.map.core.snapshot import root_namespace
from podwire.map.core.wording import bit_rate

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Device
    from podwire.emulator.net.topology import Port, Segment, Topology


def properties(segment: Segment, topology: Topology) -> list[str]:
    """Return what the cluster file sets for a link, such as "20 ms" and "MTU 1400"."""
    facts = []
    if segment.jitter_s:
        facts.append(f"{segment.delay_s * 1000:g} ± {segment.jitter_s * 1000:g} ms")
    elif segment.delay_s:
        facts.append(f"{segment.delay_s * 1000:g} ms")
    if segment.rate:
        facts.append(bit_rate(segment.rate))
    if segment.loss:
        facts.append(f"{segment.loss:g} % loss")
    mtu = min((port.interface.mtu for port in topology.ports[segment.name]), default=MTU)
    if mtu != MTU:
        facts.append(f"MTU {mtu}")
    return facts


def device_state(device: Device) -> str:
    """Return the state of a network device: "up", "down" or "no carrier"."""
    if not device["up"]:
        return "down"
    if not device["carrier"]:
        return "no carrier"
    return "up"


def nic_state(port: Port, evidence: Evidence) -> str:
    """Return the ``device_state`` of an interface, or "" if its machine has not reported it."""
    node = evidence.nodes.get(port.machine.name)
    if not node:
        return ""
    for device in root_namespace(node)["devices"]:
        if device["name"] == port.interface.name:
            return device_state(device)
    return ""
