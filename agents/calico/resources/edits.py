"""Guesses at the mistakes that the journal lacks: differences from the expected resources."""

from __future__ import annotations

import json
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.resources.annotations import BGP_FIELDS, KUBE_BGP
from podwire.agents.calico.resources.effective_fields import EFFECTIVE
from podwire.agents.calico.resources.kinds import labels_of, name_of, spec_of
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.patch import mergepatch
from podwire.emulator.kube.changes.corrections import Correction

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.calico.resources.kinds import Resource

    # By kind and name.
    Resources = Mapping[tuple[str, str], Resource]

# Each is tried by a run of the daemons' cores.
MAX_GUESSES: Final = 48
REMOVE_RULE: Final = "Remove the rule"
_FIELDS: Final = {**EFFECTIVE, "ClusterInformation": frozenset(["datastoreReady"])}
# Resetting these repairs many faults, but replaces the design that the user has chosen.
_OF_DESIGN: Final = ("nodeToNodeMeshEnabled", "routeReflectorClusterID", "filters")


def _text(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def guesses_for(resources: Resources, expected: Resources) -> list[Correction]:
    """Return the corrections that lead to the expected resources, the least invasive first."""
    found = []
    for key, resource in expected.items():
        if key not in resources:
            found.append(Correction(None, resource, "does not exist", "Restore the resource"))
    for key, resource in resources.items():
        found += islice(_of_fields(resource, expected.get(key)), MAX_GUESSES)
        is_expected_peer = dig(expected.get(key), "spec", "peerIP")
        if key[0] == "BGPPeer" and spec_of(resource) and not is_expected_peer:
            found.append(Correction(resource, None, "exists", "Remove the resource"))

    def rank(guess: Correction) -> tuple[bool, bool, bool]:
        return guess.result is None, replaces_design(guess), guess.remedy != REMOVE_RULE

    return sorted(found, key=rank)[:MAX_GUESSES]


def replaces_design(guess: Correction) -> bool:
    """Return whether a guess resets a field on which the user's choice of peerings rests."""
    return bool(guess.path) and guess.path[-1] in _OF_DESIGN


def allowing_local_as(resources: Resources, count: int) -> list[Correction]:
    """Return the guesses that let each BGPPeer accept paths with the local AS ``count`` times."""
    path = ("spec", "numAllowedLocalASNumbers")
    return [
        _assignment(peer, path, count)._replace(remedy="Allow the local AS in received paths")
        for (kind, _), peer in resources.items()
        if kind == "BGPPeer" and (dig(peer, *path) or 0) < count
    ]


def _of_fields(resource: Resource, expected: Resource | None) -> Iterator[Correction]:
    kind = resource["kind"]
    paths = [("spec", *each.split(".")) for each in sorted(_FIELDS[kind])]
    if kind == "Node" and expected is not None:
        labels = {*labels_of(resource), *labels_of(expected)}
        paths += [("metadata", "labels", each) for each in sorted(labels)]
    for path in paths:
        old, new = dig(resource, *path), dig(expected or {}, *path)
        if kind == "BGPFilter" and old and not new:
            for at, rule in enumerate(old):
                guess = _assignment(resource, path, [*old[:at], *old[at + 1 :]])
                predicate = f"has {path[-1]} rule {at + 1}, {_text(rule)}"
                yield guess._replace(predicate=predicate, remedy=REMOVE_RULE)
        if old != new and (old or new or old is False):
            yield _assignment(resource, path, new)


def _assignment(resource: Resource, path: tuple[str, ...], new: Any) -> Correction:
    """Return the guess that sets a field, or with None removes it."""
    old, field = dig(resource, *path), path[-1]
    label = f"the label {field}" if path[0] == "metadata" else field
    if old is None:
        predicate = f"lacks {label}: {_text(new)}"
    else:
        predicate = f"has {label}: {_text(old)}"
        predicate += "" if new is None else f" instead of {_text(new)}"

    commands = []
    if path[0] == "metadata":
        commands = [_on_kubernetes_node("label", resource, field, new)]
    elif annotation := _annotation(resource, field, old):
        commands = [_on_kubernetes_node("annotate", resource, annotation, new)]

    patch = new
    for name in reversed(path):
        patch = {name: patch}
    remedy = "Remove the setting" if new is None else "Restore the setting"
    if field == "nodeToNodeMeshEnabled" and old is False:
        remedy = "Enable the mesh, so that all nodes peer with each other"
    result = mergepatch.apply(resource, patch)
    return Correction(resource, result, predicate, remedy, commands, path)


def _annotation(resource: Resource, field: str, value: object) -> str:
    """Return the annotation of Kubernetes' Node from which a field has its value, or ""."""
    copied = str(dig(resource, "metadata", "annotations", KUBE_BGP))
    if f'"{field}":{_text(value)}' not in copied:
        return ""
    return next((key for key, name in BGP_FIELDS.items() if name == field), "")


def _on_kubernetes_node(verb: str, node: Resource, key: str, value: object) -> list[str]:
    change = [f"{key}-"] if value is None else [f"{key}={value}", "--overwrite"]
    return ["kubectl", verb, "node", name_of(node), *change]
