"""Validates one cluster-wide policy, and finds the parts of it that are not enforced."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.cel.strategy import with_rules
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_label_selector
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items
from podwire.emulator.kube.apimachinery.resources import Strategy
from podwire.emulator.kube.apimachinery.schema.structural import fill_in, validate
from podwire.emulator.kube.cluster_policy.definitions import SCHEMAS
from podwire.emulator.kube.cluster_policy.kinds import CLUSTER, GROUP, PEERS
from podwire.emulator.kube.fields.entries import REASON
from podwire.emulator.kube.fields.gaps import find_gaps

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_OF_PODS: Final = ("namespaceSelector", "podSelector")


def errors(policy: Object) -> list[FieldError]:
    """Validate the known fields.  Label selectors are checked too, which no schema can do."""
    policy = copy_json(policy)
    fill_in(policy, SCHEMAS[policy["kind"]])
    if found := _strategy(policy["kind"]).validate(policy):
        return found
    for path, peer in _peers(policy):
        selectors = {f"pods.{each}": dig(peer, "pods", each) for each in _OF_PODS}
        selectors |= {each: peer.get(each) for each in ("namespaces", "nodes")}
        for name, selector in selectors.items():
            found += validate_label_selector(selector or {}, f"{path}.{name}")
    return found


def unenforced(policy: Object) -> list[str]:
    """Return one line for each peer that is not emulated."""
    gaps = find_gaps(GROUP, policy["kind"], policy)
    # SCTP ports have another reason; their rules are enforced.
    return [gap.text for gap in gaps if gap.entry.reason == REASON]


def lost_restrictions(policy: Object) -> list[str]:
    """Return the paths of the peers that are not emulated, in the rules that do not allow traffic.

    In a rule that allows, such a peer only allows less.
    """
    return [
        f"spec.egress[{i}].to[{j}].{name}"
        for i, rule in enumerate(items(policy, "spec", "egress"))
        if dig(rule, "action") not in ("Allow", "Accept")
        for j, peer in enumerate(items(rule, "to"))
        for name in ("nodes", "domainNames")
        if dig(peer, name) is not None
    ]


def omissions(policy: Object) -> list[str]:
    """Return one line for each missing selector that only upstream's definition requires."""
    return [
        f"{path}.pods.{field} is missing, which upstream's definition rejects; it is read as {{}}"
        for path, peer in _peers(policy)
        for field in _OF_PODS
        if policy["kind"] != CLUSTER.kind and peer.get("pods") and dig(peer, "pods", field) is None
    ]


@functools.cache
def _strategy(kind: str) -> Strategy:
    schema = SCHEMAS[kind]
    return with_rules(Strategy(validate=lambda obj: validate(obj, schema)), schema)


def _peers(policy: Object) -> Iterator[tuple[str, Object]]:
    """Yield the subject and all peers with their paths; the policy may be invalid."""
    found = {"spec.subject": dig(policy, "spec", "subject")}
    for direction, word in PEERS.items():
        for i, rule in enumerate(items(policy, "spec", direction)):
            for j, peer in enumerate(items(rule, word)):
                found[f"spec.{direction}[{i}].{word}[{j}]"] = peer
    return ((path, peer) for path, peer in found.items() if isinstance(peer, dict))
