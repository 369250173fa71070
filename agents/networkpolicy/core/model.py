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
        return [each for each in self.parsed.requirements if not each.matches(labels)]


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
        types = spec.get("policyTypes") or ["Ingress", *(["Egress"] if "egress" in spec else [])]
        self.directions = [each.lower() for each in ("Ingress", "Egress") if each in types]

    def selects(self, namespace: str, labels: Mapping[str, str]) -> bool:
        """Whether the policy isolates a pod, in each of its ``directions``."""
        return namespace == self.namespace and self.pods.parsed.matches(labels)

    def rules(self, direction: str) -> list[Rule]:
        """Return the rules for ``ingress`` or ``egress``."""
        key = "from" if direction == "ingress" else "to"
        return [
            Rule(
                tuple(map(_peer, each.get(key) or ())) or (None,),
                tuple(map(_port, each.get("ports") or ())),
            )
            for each in self._spec.get(direction) or ()
        ]


def _labels(selector: Mapping[str, Any] | None) -> Labels:
    return Labels(selector or {}, from_label_selector(selector) or Selector(()))


def _peer(peer: Mapping[str, Any]) -> Block | Pods:
    if (block := peer.get("ipBlock")) is not None:
        return Block(block["cidr"], tuple(sorted(block.get("except") or ())))
    pods, spaces = peer.get("podSelector"), peer.get("namespaceSelector")
    return Pods(_labels(pods), None if spaces is None else _labels(spaces), pods is not None)


def _port(port: Mapping[str, Any]) -> Port:
    return Port((port.get("protocol") or "TCP").lower(), port.get("port"), port.get("endPort"))
