"""The places that a packet can be in: the network namespaces of machines and pods.

A node reports its namespaces under the kernel's names.  ``NetworkNamespace`` adds the pod that each
one belongs to, so that a finding can say "pod web" and suggest a command that runs there.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.families import prefix_length
from podwire.diagnosis.core.model.finding import Finding, FindingKind, about_machine
from podwire.diagnosis.core.model.obstacle import words
from podwire.diagnosis.core.packets.journey import ROOT
from podwire.diagnosis.core.views.objects import label, machine_of, subject
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.base.text.phrases import capitalized
from podwire.emulator.host.control.node_changes import Deletion
from podwire.emulator.net.addr import Prefix, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Depth
    from podwire.emulator.host.control.node_state import Device, NamespaceState, Route


@dataclass(frozen=True)
class NetworkNamespace:
    """A network namespace on the machine ``node``, as one IP ``version`` sees it.

    ``pod`` is None for the machine's own namespace, and for one that belongs to no known pod.
    """

    node: str
    state: NamespaceState
    pod: Object | None = None
    version: int = 4

    def __str__(self) -> str:
        if self.pod is not None:
            return f"pod {label(self.pod)}"
        if self.is_machine:
            return self.node
        return f"namespace {self.state['name']} of {self.node}"

    @property
    def is_machine(self) -> bool:
        """Whether it is the root namespace of its machine."""
        return self.state["name"] == ROOT

    @property
    def key(self) -> tuple[str, str]:
        """The machine and the namespace's name, as ``place_of`` returns them for a step."""
        return self.node, self.state["name"]

    def device(self, name: str) -> Device | None:
        """Return the device with a name, or None."""
        for device in self.state["devices"]:
            if device["name"] == name:
                return device
        return None

    @property
    def added_addresses(self) -> list[str]:
        """The addresses that a user has added, without their lengths."""
        added = (each for each in self.state["deviations"] if each["kind"] == "foreign-address")
        return [each["found"].partition("/")[0] for each in added]

    def devices_with(self, ip: str) -> list[Device]:
        """Return the devices that have an address."""
        return [device for device in self.state["devices"] if ip in _addresses_on(device)]

    def command(self, line: str | Sequence[str]) -> Command:
        """Return the ``podwire exec`` command that runs ``line`` (see ``words``) in the namespace.

        For IPv6, ``iptables``, ``ip route`` and ``ip rule`` are replaced with their IPv6 forms.
        """
        argv = self._argv(line)
        if not self.is_machine:
            # A pod's own containers may lack the tools and the privileges.
            argv = ("ip", "netns", "exec", self.state["name"], *argv)
        return suggest("exec", self.node, "--", *argv)

    def deletion(self, line: str | Sequence[str]) -> Deletion:
        """Return what ``command`` does with a line that deletes something, for a ``Removal``."""
        return Deletion(*self.key, self._argv(line))

    def _argv(self, line: str | Sequence[str]) -> tuple[str, ...]:
        argv = words(line)
        if self.version == 6 and argv[0] == "iptables":
            return ("ip6tables", *argv[1:])
        if self.version == 6 and argv[:2] in (("ip", "route"), ("ip", "rule")):
            return ("ip", "-6", *argv[1:])
        return argv

    def finding(
        self,
        kind: FindingKind,
        depth: Depth,
        problem: str,
        remedy: str,
        peer: str = "",
        so: str = "",
    ) -> Finding:
        """Return a finding about the pod or machine; ``so`` is the consequence of the problem."""
        # The sentence may begin with ``str(self)``.  The name of a machine keeps its case.
        if problem.startswith(("pod ", "namespace ")):
            problem = capitalized(problem)
        finding = about_machine(kind, depth, self.node, problem, remedy, peer=peer, so=so)
        if self.pod is None:
            return finding
        return replace(finding, subject=subject("Pod", self.pod))


def _addresses_on(device: Device) -> list[str]:
    """Return the addresses of a device without their prefix lengths."""
    return [address.partition("/")[0] for address in device["addresses"]]


def _pod_in(state: NamespaceState, evidence: Evidence) -> Object | None:
    """Return the pod that has one of a namespace's addresses, or None."""
    if state["name"] == ROOT:
        return None
    # The assigned addresses identify a pod also after its device has lost them.
    addresses = [address.partition("/")[0] for address in state["assigned"]]
    if not addresses:
        for device in state["devices"]:
            addresses += _addresses_on(device)
    for address in addresses:
        if pod := evidence.pods_by_address.get(address):
            return pod
    return None


def _place(evidence: Evidence, node: str, state: NamespaceState) -> NetworkNamespace:
    return NetworkNamespace(node, state, _pod_in(state, evidence), evidence.version)


def places(evidence: Evidence) -> Iterator[NetworkNamespace]:
    """Yield the namespaces of the machines that responded, and those of their pods."""
    for name, node in evidence.nodes.items():
        for state in node["namespaces"]:
            place = _place(evidence, name, state)
            if place.is_machine or place.pod is not None:
                yield place


def place_at(evidence: Evidence, node: str, netns: str = ROOT) -> NetworkNamespace | None:
    """Return a namespace of a machine; None if it is gone or the machine did not respond."""
    if node not in evidence.nodes:
        return None
    for state in evidence.nodes[node]["namespaces"]:
        if state["name"] == netns:
            return _place(evidence, node, state)
    return None


def place_with(evidence: Evidence, address: str) -> NetworkNamespace | None:
    """Return the namespace that has an address, or None."""
    owner = evidence.owners.get(address)
    if owner is None:
        return None
    return _place(evidence, owner.node, owner.namespace)


def machine_with(evidence: Evidence, address: str) -> str:
    """Return the machine that has an address, itself or in a pod; "" if there is none."""
    if owner := evidence.owners.get(address):
        return owner.node
    # A machine that did not respond is still known to the topology and to the API.
    if machine := evidence.topology.by_address.get(parse_address(address)):
        return machine.name
    if pod := evidence.pods_by_address.get(address):
        return machine_of(pod["spec"].get("nodeName", ""), evidence)
    return evidence.stopped_owners.get(address, "")


def route_to(address: str, routes: Iterable[Route], table: str = "main") -> Route | None:
    """Return the route of a table that is used for an address, or None."""
    ip = parse_address(address)
    matching = (e for e in routes if e["table"] == table and ip in Prefix.parse_any(e["dst"]))
    # Of several with one prefix, the first has the lowest metric.
    return max(matching, key=lambda route: prefix_length(route["dst"]), default=None)


def is_router(evidence: Evidence, name: str) -> bool:
    """Return whether a machine is a router."""
    machine = evidence.topology.by_name.get(name)
    return machine is not None and machine.kind == "router"


def is_static_router(evidence: Evidence, name: str) -> bool:
    """Return whether a machine is a router without BGP, which the user configures with routes."""
    return is_router(evidence, name) and not evidence.topology.by_name[name].speaks_bgp


def deletion_commands(deletions: Sequence[Deletion], evidence: Evidence) -> list[Command]:
    """Return the commands of the deletions whose network namespaces still exist."""
    places = ((place_at(evidence, node, netns), words) for node, netns, words in deletions)
    return [place.command(words) for place, words in places if place]
