"""The description of a NetworkPolicy."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.labels import format_label_selector
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import NONE

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import Lines, Related


class _Direction(NamedTuple):
    """The field of a direction's rules, the field of their peers, and a peer's role."""

    rules: str
    peers: str
    role: str


_DIRECTIONS: Final = (
    _Direction("ingress", "from", "source"),
    _Direction("egress", "to", "destination"),
)


def describe_network_policy(lines: Lines, policy: Object, related: Related) -> None:
    """Describe the selected pods and the rules of both directions; kubectl shows no events."""
    metadata, spec = policy["metadata"], policy.get("spec") or {}
    lines.field("Name", metadata["name"])
    lines.field("Namespace", metadata["namespace"])
    created = metadata["creationTimestamp"].replace("T", " ").removesuffix("Z")
    lines.field("Created on", f"{created} +0000 UTC")
    lines.labels("Labels", metadata.get("labels"))
    lines.annotations(policy)
    lines.add("Spec:")
    selector = format_label_selector(spec.get("podSelector"))
    if selector == NONE:
        selector += " (Allowing the specific traffic to all pods in this namespace)"
    lines.add(f"PodSelector:     {selector}", 1)
    types = spec.get("policyTypes") or ()
    for direction in _DIRECTIONS:
        if direction.rules.title() in types:
            lines.add(f"Allowing {direction.rules} traffic:", 1)
            _rules(lines, spec.get(direction.rules) or (), direction)
        else:
            lines.add(f"Not affecting {direction.rules} traffic", 1)
    lines.add(f"Policy Types: {', '.join(types) or NONE}", 1)


def _rules(lines: Lines, rules: Sequence[Object], direction: _Direction) -> None:
    if not rules:
        lines.add(f"{NONE} (Selected pods are isolated for {direction.rules} connectivity)", 2)
    title = direction.peers.title()
    for number, rule in enumerate(rules):
        if number:
            lines.add("----------", 2)
        if not rule.get("ports"):
            lines.add("To Port: <any> (traffic allowed to all ports)", 2)
        for port in rule.get("ports") or ():
            lines.add(_port(port), 2)
        if not rule.get(direction.peers):
            lines.add(f"{title}: <any> (traffic not restricted by {direction.role})", 2)
        for peer in rule.get(direction.peers) or ():
            lines.add(f"{title}:", 2)
            _peer(lines, peer)


def _port(port: Object) -> str:
    first, protocol = port.get("port", "<nil>"), port.get("protocol") or "TCP"
    if last := port.get("endPort"):
        return f"To Port Range: {first}-{last}/{protocol}"
    return f"To Port: {first}/{protocol}"


def _peer(lines: Lines, peer: Object) -> None:
    for title, field in (
        ("NamespaceSelector", "namespaceSelector"),
        ("PodSelector", "podSelector"),
    ):
        if peer.get(field) is not None:
            lines.add(f"{title}: {format_label_selector(peer[field])}", 3)
    if block := peer.get("ipBlock"):
        lines.add("IPBlock:", 3)
        lines.add(f"CIDR: {block['cidr']}", 4)
        lines.add(f"Except: {', '.join(block.get('except') or ())}", 4)
