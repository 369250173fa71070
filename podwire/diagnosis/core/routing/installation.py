"""Decides what the installation of a pod network lacks, and which command supplies it.

Users install a network with its manifest, or Calico also with its operator.  The two methods
conflict, so a remedy continues the method that the user has chosen.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents import networks
from podwire.agents.pod_network.installations import is_operator, running_of
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing, creation
from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.reasons import with_commands
from podwire.diagnosis.core.routing.operator import INSTALLATION, rejections
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.client.addon_kinds import OPERATOR_GROUP, OPERATOR_NAMESPACE
from podwire.emulator.kube.client.meta import is_deleting
from podwire.emulator.kube.counterfactuals import kubectl
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.faults import KUBE_PROXY

if TYPE_CHECKING:
    from podwire.agents.pod_network.settings import UpstreamManifest
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import SystemPodState

# The operator reads no Installation of another name.
_DEFAULT: Final = "default"


class Lack(NamedTuple):
    """``clause`` says what is missing, and ``remedy`` includes its commands."""

    clause: str
    remedy: str


def lack_of(evidence: Evidence, pod: SystemPodState) -> Lack | None:
    """Return what a system pod's absent DaemonSet needs; None if it is only that DaemonSet."""
    manifest = networks.find(evidence.network).manifest if evidence.network else None
    if manifest is None or pod["name"] == KUBE_PROXY:
        return None
    running = running_of(evidence.network, [pod])
    was_operated = pod["namespace"] == OPERATOR_NAMESPACE
    may_be_operated = was_operated or (bool(pod["manifest"]) and running.has_operator)
    if may_be_operated and (lack := _lack_of_operator(evidence, manifest)):
        return lack
    if was_operated:
        return Lack(
            "Calico's operator was removed", _apply("Apply Calico's manifest", manifest.url)
        )
    other_range = _other_range(evidence, pod, manifest) if pod["manifest"] else None
    return other_range or _deleted_manifest(evidence, pod, manifest)


def _other_range(
    evidence: Evidence, pod: SystemPodState, manifest: UpstreamManifest
) -> Lack | None:
    """Return how to install a manifest that does not work with the cluster's pod range."""
    pod_cidr = evidence.ranges[4][0] if 4 in evidence.ranges else evidence.pod_cidr
    if not (edits := networks.find(evidence.network).adapt_manifest(Prefix.parse_any(pod_cidr))):
        return None
    return Lack(
        f"{evidence.network}'s manifest is missing, and needs the cluster's pod range {pod_cidr} "
        f"instead of {manifest.pod_cidr}",
        with_commands(
            f"Apply it with that range{other_manifests(pod)}",
            [["kubectl", "apply", "-f", manifest.url], *edits],
        ),
    )


def other_manifests(pod: SystemPodState) -> str:
    """Return the end of the advice, which names the networks that could be installed instead."""
    return "".join(f", or that of {name} from {url}" for name, _, url in pod["alternatives"])


def _apply(action: str, url: str) -> str:
    return with_commands(action, [["kubectl", "apply", "-f", url]])


def _lack_of_operator(evidence: Evidence, manifest: UpstreamManifest) -> Lack | None:
    """Return what Calico's operator lacks; None if neither it nor an Installation exists."""
    operator = next(filter(is_operator, evidence.all("Deployment")), None)
    named = (each for each in evidence.all(INSTALLATION) if name_of(each) == _DEFAULT)
    has_installation = any(not is_deleting(each) for each in named)
    if operator is None:
        remedy = _apply("Apply the operator's manifest", manifest.sibling("tigera-operator.yaml"))
        return Lack("the Installation has no operator", remedy) if has_installation else None
    if dig(operator, "spec", "replicas") == 0:
        scale = [*kubectl("scale", "deployment", operator), "--replicas=1"]
        return Lack("Calico's operator has 0 replicas", with_commands("Start it", [scale]))
    if not dig(operator, "status", "availableReplicas"):
        status = kubectl("describe", "deployment", operator)
        remedy = with_commands("Wait for it to start, or find out why it does not", [status])
        return Lack("Calico's operator has no running pod", remedy)
    if not has_installation:
        return _missing_installation(evidence)
    if rejection := next(iter(rejections(evidence)), None):
        problem, _, remedy = rejection.partition(". ")
        edit = ["kubectl", "edit", f"installation/{_DEFAULT}"]
        clause = f"Calico's operator rejects the Installation ({problem})"
        return Lack(clause, remedy or with_commands("Correct it", [edit]))
    remedy = with_commands("Wait, or read what it waits for", [["kubectl", "get", "tigerastatus"]])
    return Lack("Calico's operator has not created DaemonSet calico-node", remedy)


def _missing_installation(evidence: Evidence) -> Lack:
    clause = f"Calico's operator has no Installation named {_DEFAULT}"
    deletions = search(evidence).deletions().of_kinds("Installation")
    if undo := deletions.first(lambda each: each.key.name == _DEFAULT):
        return Lack(clause, by_undoing(undo, "Create the deleted one again"))
    from podwire.agents.calico.operator.core.pools import entries_for

    # The operator deletes those of its pools that an Installation does not list.
    pools = entries_for(evidence.all("IPPool.crd.projectcalico.org"))
    installation = {
        "apiVersion": f"{OPERATOR_GROUP}/v1",
        "kind": "Installation",
        "metadata": {"name": _DEFAULT},
        "spec": {"calicoNetwork": {"ipPools": pools}} if pools else {},
    }
    return Lack(clause, Remedy("Create one, such as this", creation(installation)))


def _deleted_manifest(
    evidence: Evidence, pod: SystemPodState, manifest: UpstreamManifest
) -> Lack | None:
    """Return the deletion of a DaemonSet whose pods also lack their ServiceAccount."""
    deletions = search(evidence).deletions()
    # The journal restores all of a preinstalled network, except the objects of deleted kinds.
    if not pod["manifest"] and not deletions.of_kinds("CustomResourceDefinition").undos:
        return None
    undo = deletions.about(Subject("DaemonSet", pod["name"], pod["namespace"])).first()
    account = dig(undo.result, "spec", "template", "spec", "serviceAccountName") if undo else None
    if not account or "ServiceAccount" not in evidence.objects:
        return None
    if evidence.get("ServiceAccount", account, pod["namespace"]):
        return None
    config_maps = deletions.of_kinds("ConfigMap").undos
    urls = (manifest.variant_with(dig(each.result, "data") or {}) for each in config_maps)
    return Lack(
        f"DaemonSet {pod['namespace']}/{pod['name']} and its ServiceAccount were deleted",
        _apply(
            f"Apply the manifest again, or your edited copy{other_manifests(pod)}",
            next(filter(None, urls), manifest.url),
        ),
    )
