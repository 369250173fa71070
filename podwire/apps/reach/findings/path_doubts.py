"""Gives the reasons why a connection between pods that is blocked here may be open in reality."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.apps.reach.core.named.assumptions import expects_label, may_be_pod_range
from podwire.apps.reach.core.table import BLOCKED
from podwire.emulator.kube.apimachinery.labels import from_label_selector
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.apps.reach.core.ends import End
    from podwire.apps.reach.survey import Survey


def doubt_about_path(
    survey: Survey, client: End, servers: Sequence[End], workloads: Collection[str]
) -> str:
    """Return a reason, or ""; ``workloads`` are the names of those that the input has."""
    if any(end.is_host for end in (client, *servers)):
        return "a pod is on the host network, and the real nodes' addresses may be allowed"
    for server in servers:
        numbers = _served_ports(survey, server)
        can_leave = _can_leave(survey, client, server, numbers)
        # The policies of one end block the connection, because they do not match the other end.
        guarded, peer = (server, client) if can_leave else (client, server)
        if _expects_label(survey, guarded, peer):
            return f"the labels of the namespace {_namespace(peer)} are not in the input"
        if _allows_pod_range(survey, guarded, numbers, is_ingress=can_leave):
            return "the pods' addresses are only assumed, and an ipBlock may have the real ones"
        if can_leave or server.name in workloads:
            continue
        # A stand-in has only the labels of its Service, and an egress rule may select others.
        for end in survey.lab.ends:
            is_sibling = end.name not in workloads and _namespace(end) == _namespace(server)
            if end.name and is_sibling and _can_leave(survey, client, end, numbers):
                return "the Service's pods are not in the input, and may have more labels"
    return ""


def _namespace(end: End) -> str:
    return namespace_of(end.pod or {})


def _served_ports(survey: Survey, server: End) -> set[int]:
    """Return the ports of an end to which Services send."""
    numbers: set[int] = set()
    for frontends in survey.frontends.values():
        for frontend in frontends:
            numbers.update(number for end, number in frontend.backends if end is server)
    return numbers


def _can_leave(survey: Survey, client: End, server: End, numbers: Collection[int]) -> bool:
    return any(survey.matrix.can_leave(client, server, number) for number in numbers)


def _expects_label(survey: Survey, guarded: End, peer: End) -> bool:
    """Return whether a policy of an end expects a label on the peer's assumed namespace."""
    inputs = survey.lab.inputs
    if _namespace(peer) in map(name_of, inputs.of_kind("Namespace", "")):
        return False
    for policy in inputs.of_kind("NetworkPolicy", "networking.k8s.io"):
        if namespace_of(policy) != _namespace(guarded) or not expects_label(
            policy, _namespace(peer)
        ):
            continue
        selector = from_label_selector(policy["spec"].get("podSelector") or {})
        if selector is not None and selector.matches(labels_of(guarded.pod or {})):
            return True
    return False


def _allows_pod_range(
    survey: Survey, guarded: End, numbers: Collection[int], *, is_ingress: bool
) -> bool:
    """Return whether an end's policies allow outside addresses that may be the real pods'."""
    side = guarded.ingress if is_ingress else guarded.egress
    if survey.lab.has_placement or not side.has_blocks:
        return False
    for region in filter(may_be_pod_range, survey.table.regions):
        pair = (region, guarded.name) if is_ingress else (guarded.name, region)
        if any(map(survey.table.pairs.get(pair, BLOCKED).may_reach, numbers)):
            return True
    return False
