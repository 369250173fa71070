"""Writes the remedies that correct a port of a Service, or a field of its EndpointSlice.

A remedy has a command that changes the object only if the right value is certain.  Otherwise, its
command shows the object.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.services.manual_endpoints import edited_source
from podwire.diagnosis.core.services.sockets import server_ports
from podwire.diagnosis.core.views.objects import (
    kubectl,
    patch,
    port_key,
    ports_of,
    protocol_of,
    show,
    slices_of,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.kube.counterfactuals import Path


def set_protocol(service: Object, port: Object, protocol: str) -> str:
    """Return the remedy for a Service's port whose server uses another protocol."""
    ports = ports_of(service)
    for other in ports:
        if (other["port"], protocol_of(other)) == (port["port"], protocol):
            # The API server would reject a second port with this number and protocol.
            return Remedy(
                "Start a server for it, or remove the port; see", show(service, "service")
            )
    path = ("spec", "ports", ports.index(port), "protocol")
    command = patch(service, "service", path, protocol.upper())
    return Remedy(f"Set the port's protocol to {protocol.upper()}", command)


def set_target_port(service: Object, port: Object, pod: Object, evidence: Evidence) -> str:
    """Return the remedy for a Service's port that leads to no server of a pod."""
    candidates = server_ports(service, port, pod, evidence)
    if len(candidates) == 1:
        number = candidates[0]
        if service["spec"].get("selector"):
            path = ("spec", "ports", ports_of(service).index(port), "targetPort")
            return Remedy(f"Set targetPort to {number}", patch(service, "service", path, number))
        # Without a selector, targetPort has no effect: the number is in the EndpointSlice.
        slices = slices_of(service, evidence)
        if len(slices) == 1:
            keys = list(map(port_key, items(slices[0], "ports")))
            return set_in_slice(
                slices[0],
                advice=f"Set the port of its endpoints to {number}",
                path=("ports", keys.index(port_key(port)), "port"),
                value=number,
            )
    describe = kubectl("describe", service, "service")
    return Remedy(
        "Start a server on that port, or send to the port of the right server; see", describe
    )


def set_in_slice(endpoint_slice: Object, *, advice: str, path: Path, value: object) -> str:
    """Return a remedy that sets a field of an EndpointSlice.

    If the slice mirrors an Endpoints object, a controller would undo the change, so the remedy
    shows that object instead.
    """
    kind, source = edited_source(endpoint_slice)
    if kind == "Endpoints":
        return Remedy(f"{advice}; see", show(source, "endpoints"))
    return Remedy(advice, patch(endpoint_slice, "endpointslice", path, value))
