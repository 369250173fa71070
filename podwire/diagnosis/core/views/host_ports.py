"""The ports that pods have on their nodes, by ``hostPort`` or by ``hostNetwork``."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.model.families import ANY_ADDRESS, version_of
from podwire.diagnosis.core.views.objects import container_ports, machine_of, protocol_of
from podwire.emulator.net.addr import address_or_none, format_ip

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.diagnosis.core.model.evidence import Evidence, Object


class HostPort(NamedTuple):
    """A port that a pod declares on the machine ``node``, which is "" until it is scheduled."""

    pod: Object
    node: str
    port: int
    protocol: str
    container_port: int
    host_ip: str

    @property
    def is_forwarded(self) -> bool:
        """Whether it needs rules; a pod in its node's namespace opens the port itself."""
        return not self.pod["spec"].get("hostNetwork")

    def covers(self, address: str) -> bool:
        """Return whether ``hostIP`` admits an address of the node."""
        if not self.host_ip or not self.is_forwarded:
            return True
        return self.host_ip in (address, ANY_ADDRESS[version_of(address)])


def host_ports(evidence: Evidence) -> list[HostPort]:
    """Return the host ports of the pods that have not finished; use it with ``derived``."""
    found = []
    for pod in evidence.all("Pod"):
        spec = pod["spec"]
        for port in container_ports(pod):
            inner = port.get("containerPort", 0)
            number = port.get("hostPort") or (inner if spec.get("hostNetwork") else 0)
            if number and not is_finished(pod):
                node = machine_of(spec["nodeName"], evidence) if spec.get("nodeName") else ""
                host_ip = _canonical(port.get("hostIP") or "")
                found.append(HostPort(pod, node, number, protocol_of(port), inner, host_ip))
    return found


def _canonical(host_ip: str) -> str:
    """Return an address as nodes print it; the API server also accepts a text that is none."""
    ip = address_or_none(host_ip)
    return host_ip if ip is None else format_ip(ip)


def dialed_host_port(exchange: Exchange, evidence: Evidence) -> HostPort | None:
    """Return the host port to which an exchange was addressed, or None."""
    owner = evidence.owners.get(exchange.address)
    if owner is None or owner.namespace is not evidence.nodes[owner.node]["namespaces"][0]:
        return None
    dialed = owner.node, exchange.port, exchange.protocol
    for each in evidence.derived(host_ports):
        if (each.node, each.port, each.protocol) == dialed and each.covers(exchange.address):
            return each
    return None
