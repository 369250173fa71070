"""Network namespaces as users know them: a machine or a pod."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.diagnosis.core.finding import Finding, FindingKind, about_machine
from podwire.emulator.diagnosis.core.journey import ROOT
from podwire.emulator.diagnosis.core.objects import label, machine_of, subject
from podwire.emulator.diagnosis.core.obstacle import words
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.diagnosis.core.finding import Depth
    from podwire.emulator.host.control.node_state import Device, NamespaceState


@dataclass(frozen=True)
class NetworkNamespace:
    """A network namespace; ``pod`` is None for a machine's own and for one without a pod."""

    node: str
    state: NamespaceState
    pod: Object | None = None
    version: int = 4

    def __str__(self) -> str:
        if self.pod is not None:
            return f"pod {label(self.pod)}"
        return self.node if self.is_machine else f"namespace {self.state['name']} of {self.node}"

    @property
    def is_machine(self) -> bool:
        """Whether it is the root namespace of its machine."""
        return self.state["name"] == ROOT

    def device(self, name: str) -> Device | None:
        """Return a device, or None."""
        return next((each for each in self.state["devices"] if each["name"] == name), None)

    def devices_with(self, ip: str) -> list[Device]:
        """Return the devices that have an address."""
        devices = self.state["devices"]
        return [d for d in devices if any(each.startswith(f"{ip}/") for each in d["addresses"])]

    def command(self, line: str | Sequence[str]) -> Command:
        """Return the command that runs ``line`` (see ``words``) here, for this IP version."""
        argv = words(line)
        if self.version == 6 and argv[0] == "iptables":
            argv = ("ip6tables", *argv[1:])
        elif self.version == 6 and argv[:2] in (("ip", "route"), ("ip", "rule")):
            argv = ("ip", "-6", *argv[1:])
        # A pod's own containers may lack the tools and the privileges.
        enter = () if self.is_machine else ("ip", "netns", "exec", self.state["name"])
        return suggest("exec", self.node, "--", *enter, *argv)

    def finding(
        self,
        kind: FindingKind,
        depth: Depth,
        problem: str,
        remedy: str,
        peer: str = "",
        so: str = "",
    ) -> Finding:
        """Return a finding about this place; ``so`` is the consequence of the problem."""
        if problem.startswith(("pod ", "namespace ")):
            problem = problem[0].upper() + problem[1:]
        found = about_machine(kind, depth, self.node, problem, remedy, peer, so)
        return found if self.pod is None else replace(found, subject=subject("Pod", self.pod))


def _place(evidence: Evidence, node: str, state: NamespaceState) -> NetworkNamespace:
    addresses = state.get("assigned") or (e for d in state["devices"] for e in d["addresses"])
    pods = (evidence.pods_by_address.get(each.partition("/")[0]) for each in addresses)
    pod = None if state["name"] == ROOT else next(filter(None, pods), None)
    return NetworkNamespace(node, state, pod, evidence.version)


def places(evidence: Evidence) -> Iterator[NetworkNamespace]:
    """Yield the machines that responded, and their pods."""
    for name, node in evidence.nodes.items():
        found = (_place(evidence, name, each) for each in node["namespaces"])
        yield from (each for each in found if each.is_machine or each.pod is not None)


def place_at(evidence: Evidence, node: str, netns: str = ROOT) -> NetworkNamespace | None:
    """Return a namespace of a machine; None if it is gone or the machine is silent."""
    states = evidence.nodes[node]["namespaces"] if node in evidence.nodes else ()
    return next((_place(evidence, node, each) for each in states if each["name"] == netns), None)


def place_with(evidence: Evidence, address: str) -> NetworkNamespace | None:
    """Return the namespace that has an address, or None."""
    owner = evidence.owners.get(address)
    return owner and _place(evidence, owner.node, owner.namespace)


def machine_with(evidence: Evidence, address: str) -> str:
    """Return the machine that has an address, itself or in a pod, even if it is silent; or ""."""
    if owner := evidence.owners.get(address):
        return owner.node
    if machine := evidence.topology.by_address.get(parse_address(address)):
        return machine.name
    pod = evidence.pods_by_address.get(address)
    return machine_of(pod["spec"].get("nodeName", ""), evidence) if pod else ""


def is_router(evidence: Evidence, name: str) -> bool:
    """Whether a machine is a router."""
    machine = evidence.topology.by_name.get(name)
    return machine is not None and machine.kind == "router"
