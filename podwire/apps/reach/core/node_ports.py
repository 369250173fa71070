"""Keeps the node ports that the emulated cluster has assigned out of a report.

A real cluster assigns other numbers, and these depend on the order in which Services are created.
A report therefore shows the Service's own port, and how the outside gets there.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.core.entrances import OWN_ADDRESSES, Via
from podwire.apps.reach.core.ranges import port_number
from podwire.diagnosis.core.views.objects import ports_of, protocol_of

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from podwire.apps.reach.core.services import Frontend
    from podwire.diagnosis.core.model.evidence import Object

# A number that is not part of a name or an address.
_NUMBER: Final = re.compile(r"(?<![\w.-])[0-9]+(?![\w-]|\.\w)")


def assigned_node_ports(running: Iterable[Object], written: Iterable[Object]) -> set[int]:
    """Return the node ports that the running Services have, but not those of the input."""
    return _node_ports(running) - _node_ports(written)


def _node_ports(services: Iterable[Object]) -> set[int]:
    numbers: set[int] = set()
    for service in services:
        numbers.update(port["nodePort"] for port in ports_of(service) if port.get("nodePort"))
    return numbers


def why_not_exposed(of_service: Sequence[Frontend], number: int, via: Via) -> str:
    """Explain why the outside no longer has a port at an entrance of a Service."""
    name = of_service[0].name
    if via in OWN_ADDRESSES:
        if any(frontend.via == via for frontend in of_service):
            return f"{name} does not have this port"
        return f"{name} has no {'load balancer' if via == 'load-balancer' else 'external IPs'}"
    at_nodes = []
    for frontend in of_service:
        if frontend.is_for_outside and frontend.via not in OWN_ADDRESSES:
            at_nodes.append(frontend)
    if not at_nodes:
        return f"{name} has no node ports"
    for frontend in at_nodes:
        if port_number(protocol_of(frontend.port), frontend.port["port"]) == number:
            return f"{name} now declares the node port {frontend.port['nodePort']} for this port"
    return f"{name} does not have this port"


def without_assigned(cause: str, assigned: Collection[int]) -> str:
    """Replace the assigned node ports in a cause."""
    return _NUMBER.sub(
        lambda match: "<node port>" if int(match[0]) in assigned else match[0], cause
    )
