"""The parsed form of a NetworkPolicy, from which both iptables rules and rulings are derived."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.kube.apimachinery.labels import Selector, from_label_selector

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.labels import Requirement


class Labels(NamedTuple):
    """A label selector, as it is written and parsed."""

    written: Mapping[str, Any]
    parsed: Selector

    def unmet(self, labels: Mapping[str, str]) -> list[Requirement]:
        """Return the terms that the labels do not satisfy."""
        return [term for term in self.parsed.requirements if not term.matches(labels)]


class Block(NamedTuple):
    """A peer that is a range of addresses."""

    cidr: str
    excepted: tuple[str, ...]

    @property
    def version(self) -> int:
        """The only IP version whose packets the block matches."""
        return 6 if ":" in self.cidr else 4


class Pods(NamedTuple):
    """A peer that is a set of pods; without ``namespaces``, they are in that of the policy."""

    labels: Labels
    namespaces: Labels | None
    has_pod_selector: bool


class Port(NamedTuple):
    """A port's number or name, or None for all; ``last`` ends a range."""

    protocol: str
    port: int | str | None
    last: int | None


class Rule(NamedTuple):
    """Allows the ports to each peer; the peer None is any address, and no ports are all."""

    peers: tuple[Block | Pods | None, ...]
    ports: tuple[Port, ...]


class Policy:
    """A NetworkPolicy; its rules are parsed on demand, since most policies are for other pods."""

    def __init__(self, obj: Mapping[str, Any]) -> None:
        self._spec = spec = obj["spec"]
        self.name: str = obj["metadata"]["name"]
        self.namespace: str = obj["metadata"]["namespace"]
        self.pods = _labels(spec.get("podSelector"))
        self.directions = _directions(spec)

    def selects(self, namespace: str, labels: Mapping[str, str]) -> bool:
        """Return whether the policy isolates a pod, in each of its ``directions``."""
        return namespace == self.namespace and self.pods.parsed.matches(labels)

    def rules(self, direction: str) -> list[Rule]:
        """Return the rules for ``ingress`` or ``egress``."""
        peers_field = "from" if direction == "ingress" else "to"
        rules = []
        for written in self._spec.get(direction) or ():
            peers = tuple(map(_peer, written.get(peers_field) or ()))
            ports = tuple(map(_port, written.get("ports") or ()))
            rules.append(Rule(peers or (None,), ports))
        return rules


def _directions(spec: Mapping[str, Any]) -> list[str]:
    """Return the directions in which a policy isolates its pods, ingress first."""
    types = spec.get("policyTypes")
    if not types:
        types = ["Ingress"]
        if "egress" in spec:
            types.append("Egress")
    return [name.lower() for name in ("Ingress", "Egress") if name in types]


def _labels(selector: Mapping[str, Any] | None) -> Labels:
    return Labels(selector or {}, from_label_selector(selector) or Selector(()))


def _peer(peer: Mapping[str, Any]) -> Block | Pods:
    if (block := peer.get("ipBlock")) is not None:
        return Block(block["cidr"], tuple(sorted(block.get("except") or ())))
    pod_selector = peer.get("podSelector")
    namespaces = None
    if peer.get("namespaceSelector") is not None:
        namespaces = _labels(peer["namespaceSelector"])
    return Pods(_labels(pod_selector), namespaces, has_pod_selector=pod_selector is not None)


def _port(port: Mapping[str, Any]) -> Port:
    protocol = (port.get("protocol") or "TCP").lower()
    return Port(protocol, port.get("port"), last=port.get("endPort"))
