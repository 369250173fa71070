"""Explains why a wrong server is an endpoint of a Service, and how to remove only that one.

The caller knows the *odd* endpoint, which refuses connections or responds differently, and the
*right* ones.  The reasons are tried in this order:

1. A user has listed the address (``manual_endpoints``).
2. The pod is not ready, and the Service publishes such pods.
3. Without a change of the journal, the selector would match the right pods, but not the odd one.
4. It is another revision of the same workload, so a rollout is in progress.
5. The selector matches the pods of two workloads.

A remedy keeps the odd pod running if it can, since it usually has a purpose of its own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.networkpolicy.core.model import Policy
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.services.applications import is_stranger, own_labels
from podwire.diagnosis.core.services.manual_endpoints import (
    former_pod,
    listing_of,
    remove_listing,
)
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.views.objects import (
    kubectl,
    label,
    patch,
    selected_pods,
    selected_workloads,
    selects,
    subject,
)
from podwire.diagnosis.core.views.pod_sources import revision_of, workload_of
from podwire.diagnosis.core.views.selectors import pod_labels
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.labels import (
    format_labels,
    service_selects,
)
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.meta import created_at

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object

# Objects that are created within this time, as by one ``kubectl apply``, belong together.
TOGETHER_S: Final = 3


class Membership(NamedTuple):
    """A clause on why an address is an endpoint, and the remedy.

    ``is_new`` means that the journal shows how it has joined a Service that had other endpoints.
    """

    reason: str
    remedy: str
    is_new: bool = False


def why_endpoint(
    service: Object, ip: str, right_ips: Iterable[str], evidence: Evidence
) -> Membership | None:
    """Explain the odd endpoint ``ip``; None if it is a replica like the right ones."""
    if listing := listing_of(service, ip, evidence):
        reason = f"{listing} lists its address {ip}"
        if former := former_pod(listing, evidence):
            reason += f" for the pod {former}, which no longer has it"
        is_new = bool(former) or _was_written_after(
            subject(listing.kind, listing.obj), created_at(service), evidence
        )
        return Membership(reason, remove_listing(listing, service, evidence), is_new)

    by_address = {dig(pod, "status", "podIP"): pod for pod in selected_pods(service, evidence)}
    odd = by_address.get(ip)
    right = [by_address[address] for address in right_ips if address in by_address]
    if odd is None or not right:
        return None
    return (
        _published_unready(service, odd)
        or _by_change(service, odd, right, evidence)
        or _by_rollout(odd, right, evidence)
        or _by_shared_labels(service, odd, right, evidence)
    )


def _was_written_after(obj: Subject, time: float, evidence: Evidence) -> bool:
    """Return whether the journal has a change of an object that is clearly later than a time."""
    newest = search(evidence).about(obj).first()
    return newest is not None and newest.change["time"] > time + TOGETHER_S


def _published_unready(service: Object, odd: Object) -> Membership | None:
    if is_ready(odd) or not service["spec"].get("publishNotReadyAddresses"):
        return None
    command = patch(service, "service", ("spec", "publishNotReadyAddresses"), False)
    return Membership(
        reason="it is not ready, but the Service has publishNotReadyAddresses: true",
        remedy=Remedy("Send traffic only to ready pods", command),
    )


def _by_change(
    service: Object, odd: Object, right: Sequence[Object], evidence: Evidence
) -> Membership | None:
    """Find the newest edit of the selector or of the odd pod's labels that made them match."""
    own = subject("Service", service)

    def excludes_only_odd(trial: Evidence) -> bool:
        selector = dig(trial.get(*own), "spec", "selector")
        labels = pod_labels(trial.get(*subject("Pod", odd)) or odd)
        keeps_right_pods = all(service_selects(selector, pod_labels(pod)) for pod in right)
        return keeps_right_pods and not service_selects(selector, labels)

    edits = search(evidence).about(own, subject("Pod", odd), workload_of(odd)).without_creations()
    undo = edits.repair(excludes_only_odd)
    if undo is None:
        return None
    remedy = by_undoing(undo, "Undo that change")
    return Membership(f"the selector matches it because {undo.clause}", remedy, is_new=True)


def _by_rollout(odd: Object, right: Sequence[Object], evidence: Evidence) -> Membership | None:
    """Explain a pod whose workload has right pods of another revision."""
    owner = workload_of(odd)
    workload = evidence.get(*owner)
    siblings = [pod for pod in right if workload_of(pod) == owner]
    if workload is None or not siblings or revision_of(odd) in map(revision_of, siblings):
        return None
    resource, name = owner.kind.lower(), f"{owner.kind} {label(workload)}"
    resume = kubectl("rollout resume", workload, resource)
    is_paused = workload["spec"].get("paused")
    rollout = "paused rollout" if is_paused else "unfinished rollout"
    if created_at(odd) < max(map(created_at, siblings)):
        remedy = Remedy("Wait for the rollout", kubectl("rollout status", workload, resource))
        if is_paused:
            remedy = Remedy("Finish the rollout", resume)
        return Membership(f"it has the old revision in the {rollout} of {name}", remedy)
    commands = resume if is_paused else "", kubectl("rollout undo", workload, resource)
    reason = f"it has the new revision in the {rollout} of {name}"
    return Membership(reason, Remedy("Return to the previous revision", *commands))


def _by_shared_labels(
    service: Object, odd: Object, right: Sequence[Object], evidence: Evidence
) -> Membership | None:
    """Explain a pod of another workload than the right ones."""
    owner = workload_of(odd)
    if owner in map(workload_of, right):
        return None
    reason = f"the selector {format_labels(service['spec']['selector'])} also matches "
    reason += "that pod" if owner.kind == "Pod" else f"the pods of {owner.kind} {owner.name}"
    created = _creation_time(odd, evidence)
    first_right = min(_creation_time(pod, evidence) for pod in right)
    established = max(created_at(service), first_right)
    is_new = created > established + TOGETHER_S and _was_written_after(owner, established, evidence)
    # A pod that was meant to be an endpoint has a fault, which its exclusion would only hide.
    if is_stranger(odd, right):
        is_meant = first_right > created + TOGETHER_S
    else:
        is_meant = not is_new or _was_edited(odd, evidence)
    remedy = "" if is_meant else _exclude(service, odd, evidence, may_stop=is_new)
    if not remedy:
        describe = kubectl("describe", service, "service")
        remedy = Remedy(
            "Repair the pod, or give it labels that the selector excludes; see", describe
        )
    return Membership(reason, remedy, is_new)


def _creation_time(pod: Object, evidence: Evidence) -> float:
    """Return the time at which the workload of a pod was created."""
    return created_at(evidence.get(*workload_of(pod)) or pod)


def _was_edited(pod: Object, evidence: Evidence) -> bool:
    """Return whether the journal has an update of a pod's workload, or of one of its ConfigMaps."""
    sources = [workload_of(pod)]
    for volume in items(pod, "spec", "volumes"):
        sources.append(Subject("ConfigMap", dig(volume, "configMap", "name"), namespace_of(pod)))
    return search(evidence).about(*sources).first(lambda undo: undo.differences) is not None


def _exclude(service: Object, odd: Object, evidence: Evidence, *, may_stop: bool) -> str:
    """Return the least invasive remedy that excludes the workload of a pod; "" if none is safe."""
    if added := _distinguishing_label(service, odd, evidence):
        key, value = added
        command = patch(service, "service", ("spec", "selector", key), value)
        return Remedy(
            f"Add {key}={value}, which only the other pods have, to the selector", command
        )
    owner = workload_of(odd)
    if owner.kind == "Pod":
        for key in service["spec"]["selector"]:
            if not _is_label_needed(key, odd, service, evidence):
                command = str(kubectl("label", odd, "pod", f"{key}-"))
                return Remedy(f"Remove the label {key} from the pod", command)
    workload = evidence.get(*owner)
    if not may_stop or workload is None:
        return ""
    if owner.kind in ("Deployment", "StatefulSet"):
        stop = kubectl("scale", workload, owner.kind.lower(), "--replicas=0")
        return Remedy(f"Stop all pods of {owner.kind} {owner.name} until it has other labels", stop)
    stop = kubectl("delete", workload, owner.kind.lower())
    return Remedy(f"Delete {owner.kind} {owner.name}, and create it with other labels", stop)


def _distinguishing_label(
    service: Object, odd: Object, evidence: Evidence
) -> tuple[str, str] | None:
    """Return a label that the odd pod lacks, and that all other present and future pods have."""
    owner = workload_of(odd)
    kept = [
        own_labels(pod) for pod in selected_pods(service, evidence) if workload_of(pod) != owner
    ]
    for kind, workload in selected_workloads(service, evidence):
        if (kind, name_of(workload)) != owner[:2]:
            kept.append(pod_labels(workload))
    for key, value in sorted(kept[0].items()):
        if own_labels(odd).get(key) != value and all(each.get(key) == value for each in kept):
            return key, value
    return None


def _is_label_needed(key: str, pod: Object, service: Object, evidence: Evidence) -> bool:
    """Return whether another Service or a policy would treat a pod differently without a label."""
    labels = pod_labels(pod)
    remaining = {name: value for name, value in labels.items() if name != key}
    for other in evidence.all("Service"):
        selector = other["spec"].get("selector") or {}
        if other is not service and key in selector and selects(other, pod):
            return True
    for kind, policies in evidence.objects.items():
        # The selectors of other kinds of policies are not evaluated here.
        if "NetworkPolicy." in kind and any(key in str(each.get("spec")) for each in policies):
            return True
    namespace = namespace_of(pod)
    for policy in map(Policy, evidence.all("NetworkPolicy")):
        if policy.selects(namespace, labels) != policy.selects(namespace, remaining):
            return True
    return False
