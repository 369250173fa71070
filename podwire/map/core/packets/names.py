"""The names that the packet list shows instead of addresses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.views.objects import external_addresses
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.net.addr import format_ip
from podwire.map.core.snapshot import root_namespace

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence, Object


def names_by_address(evidence: Evidence) -> dict[str, str]:
    """Return the machine, pod or Service of each address that has exactly one."""
    evidence = evidence.origin or evidence
    names: dict[str, str] = {}
    # Later owners win: IPVS gives the nodes a Service's address, and a Service can use a node's.
    for owners in (_devices, _services, _pods, _machines):
        found: dict[str, set[str]] = {}
        for address, name in owners(evidence):
            found.setdefault(address, set()).add(name)
        names |= {address: each.pop() for address, each in found.items() if len(each) == 1}
    return names


def _devices(evidence: Evidence) -> Iterator[tuple[str, str]]:
    """Yield the addresses of the machines' bridges and tunnels, among others."""
    for name, node in evidence.nodes.items():
        for device in root_namespace(node)["devices"]:
            for address in device["addresses"]:
                yield address.partition("/")[0], name


def _services(evidence: Evidence) -> Iterator[tuple[str, str]]:
    for service in evidence.objects.get("Service", ()):
        for address in (*service["spec"].get("clusterIPs", ()), *external_addresses(service)):
            yield address, f"svc/{_short_name(service)}"


def _pods(evidence: Evidence) -> Iterator[tuple[str, str]]:
    for pod in evidence.objects.get("Pod", ()):
        if not pod["spec"].get("hostNetwork") and not is_finished(pod):
            for address in pod_ips(pod):
                yield address, _short_name(pod)


def _machines(evidence: Evidence) -> Iterator[tuple[str, str]]:
    for machine in evidence.topology.machines:
        for nic in machine.interfaces:
            for address in nic.addresses:
                yield format_ip(address.ip), machine.name


def _short_name(obj: Object) -> str:
    """Return the name, followed by the namespace as in DNS unless that is the default one."""
    namespace = namespace_of(obj)
    return name_of(obj) if namespace == "default" else f"{name_of(obj)}.{namespace}"
