"""Compares the policies that Podwire does not enforce in two inputs.

No probe shows their effect, so a diff reports whatever may change it: a policy's content, the
workloads that it may select, and the labels and service accounts that it names.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.apps.reach.core.ends import workload_of
from podwire.apps.reach.core.report import PolicyChange
from podwire.apps.reach.inputs.effects import ISTIO_DRY_RUN
from podwire.apps.reach.inputs.model import group_of
from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.apps.reach.inputs.model import Unenforced
    from podwire.emulator.kube.apimachinery.objects import Object

# The labels and annotations that change what a policy does.
_SIGNIFICANT_METADATA: Final = (
    ISTIO_DRY_RUN,
    "istio.io/rev",
    "kuma.io/mesh",
    "kuma.io/effect",
    "k8s.v1.cni.cncf.io/policy-for",
)
_WORD: Final = re.compile(r"[\w./-]+")


class PolicyState(NamedTuple):
    """One policy in one input."""

    policy: Unenforced
    content: str
    selected: frozenset[str]
    # For each workload, its labels and its service account, as far as the policy names them.
    identities: Mapping[str, frozenset[str]]


# The states by the group, kind, namespace and name of their policies.
PolicyStates = dict[tuple[str, str, str, str], PolicyState]


def states_of(
    policies: Iterable[Unenforced], pods: Sequence[tuple[Object, Mapping[str, str]]]
) -> PolicyStates:
    """Return the state of each policy; ``pods`` are pairs of a pod and its namespace's labels."""
    states = {}
    for policy in policies:
        content = content_of(policy.written)
        words = _words(content)
        selected = set()
        identities: dict[str, frozenset[str]] = {}
        for pod, namespace_labels in pods:
            workload = workload_of(pod)
            if not workload:
                continue
            if policy.may_select(pod, namespace_labels):
                selected.add(workload)
            identity = _identity(pod, namespace_labels, words)
            identities[workload] = identities.get(workload, frozenset()) | identity
        key = group_of(policy.written).removeprefix("crd."), policy.kind
        states[*key, policy.namespace, policy.name] = PolicyState(
            policy, content, frozenset(selected), identities
        )
    return states


def content_of(policy: Object) -> str:
    """Return a text that is equal for policies which differ only in what has no effect."""
    ignored = ("apiVersion", "kind", "metadata", "status")
    content = {field: value for field, value in policy.items() if field not in ignored}
    for field in ("labels", "annotations"):
        for key in _SIGNIFICANT_METADATA:
            content[f"{field} {key}"] = dig(policy, "metadata", field, key)
    # Cilium's rules can select a group of addresses by its labels.
    if policy["kind"] == "CiliumCIDRGroup":
        content["labels"] = dig(policy, "metadata", "labels")
    return _canonical(content)


def _canonical(value: Any, field: str = "") -> str:
    """Write the value of a field with sorted keys and lists, and without nulls or descriptions."""
    if isinstance(value, dict):
        entries = []
        for key, child in value.items():
            is_comment = key == "description" and field in ("spec", "specs")
            if child is not None and not is_comment:
                entries.append(f"{json.dumps(key)}:{_canonical(child, key)}")
        return "{" + ",".join(sorted(entries)) + "}"
    if isinstance(value, list):
        entries = [_canonical(child, field) for child in value]
        # Among rules that have their own actions, the first match decides.
        is_ordered = any('"action":' in entry or '"type":' in entry for entry in entries)
        return "[" + ",".join(entries if is_ordered else sorted(entries)) + "]"
    return json.dumps(value, default=str)


def _words(content: str) -> set[str]:
    """Return a policy's words and their ends, such as ``web`` of ``cluster.local/ns/a/sa/web``."""
    words = set()
    for word in _WORD.findall(content):
        words.add(word)
        words.add(word.rpartition("/sa/")[2])
        words.add(word.removeprefix("io.cilium.k8s.namespace.labels."))
        # Linkerd's identities start with the name of the service account.
        if ".serviceaccount." in word:
            words.add(word.partition(".")[0])
    return words


def _identity(pod: Object, namespace_labels: Mapping[str, str], words: set[str]) -> frozenset[str]:
    """Return the facts about a pod by which a policy with these words may match it."""
    facts = set()
    labels = dig(pod, "metadata", "labels") or {}
    for owner, of_owner in (("pod", labels), ("namespace", namespace_labels)):
        for key, value in of_owner.items():
            if key in words:
                facts.add(f"{owner} {key}={value}")
    account = dig(pod, "spec", "serviceAccountName")
    if account in words:
        facts.add(f"account {account}")
    return frozenset(facts)


def changes_between(before: PolicyStates, after: PolicyStates) -> tuple[PolicyChange, ...]:
    """Return the changes, sorted by their policies."""
    changes = []
    for key in sorted(before.keys() | after.keys()):
        old, new = before.get(key), after.get(key)
        if old and new:
            changes += _changes_of(old, new)
        elif new:
            changes.append(PolicyChange(new.policy.title, "added", _sorted(new.selected)))
        elif old:
            changes.append(PolicyChange(old.policy.title, "removed", _sorted(old.selected)))
    return tuple(changes)


def _changes_of(old: PolicyState, new: PolicyState) -> list[PolicyChange]:
    title = new.policy.title
    if old.content != new.content:
        return [PolicyChange(title, "edited", _sorted(old.selected | new.selected))]
    changes = []
    reselected = old.selected ^ new.selected
    if reselected:
        changes.append(PolicyChange(title, "selection", _sorted(reselected)))
    relabeled = set()
    for workload in (old.identities.keys() & new.identities.keys()) - reselected:
        if old.identities[workload] != new.identities[workload]:
            relabeled.add(workload)
    if relabeled:
        changes.append(PolicyChange(title, "peers", _sorted(relabeled)))
    return changes


def _sorted(workloads: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(workloads))
