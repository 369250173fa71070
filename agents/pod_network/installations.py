"""Explains what a pod network's upstream manifest does in a cluster, whose network is built in.

The API server's warning, the Event of a placeholder and the note of diagnosis share these texts.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import OPERATOR_NAMESPACE

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from podwire.emulator.host.control.node_state import SystemPodState
    from podwire.emulator.kube.apimachinery.objects import Object

IDLE: Final = "network-idle"
NOT_APPLIED: Final = "setting-not-applied"
# The pods with both flannel and Calico.
CANAL: Final = "Canal"
OPERATOR_IMAGE: Final = "tigera/operator"
# The last two parts of the image names in upstream's manifests → their network.
_IMAGES: Final = {
    **{
        f"{owner}/{name}": "flannel"
        for owner in ("flannel-io", "flannel", "flannelcni", "coreos")
        for name in ("flannel", "flannel-cni-plugin")
    },
    **{f"calico/{x}": "calico" for x in ("calico", "node", "cni", "kube-controllers", "typha")},
    OPERATOR_IMAGE: "calico",
    **{f"{x}/weave-{y}": "weave" for x in ("weaveworks", "rajchaudhuri") for y in ("kube", "npc")},
}
# The networks whose images run as placeholders.
BUILT_IN: Final = frozenset(_IMAGES.values())
_OTHER_IMAGES: Final = {
    "cilium/cilium": "cilium",
    "antrea/antrea-agent-ubuntu": "antrea",
    "cloudnativelabs/kube-router": "kube-router",
    "kindest/kindnetd": "kindnet",
}
# How ``podwire kind`` selects a network.
_KIND_OPTIONS: Final = {
    "flannel": "with podwire kind and without disableDefaultCNI",
    "calico": "with podwire kind and disableDefaultCNI: true",
}


def short_name(image: str) -> str:
    """Return the last two parts of an image's name, which are the same in any registry."""
    *path, last = image.partition("@")[0].split("/")
    return "/".join((*path[-1:], last.partition(":")[0]))


def of_image(image: str) -> str:
    """Return the network to which a container image belongs, or ""."""
    name = short_name(image)
    return _IMAGES.get(name) or _OTHER_IMAGES.get(name, "")


def networks_of(images: Iterable[str]) -> list[str]:
    """Return the networks that the containers of one pod install."""
    found = [*filter(None, dict.fromkeys(map(of_image, images)))]
    return [CANAL] if {"calico", "flannel"} <= {*found} else found


class Running(NamedTuple):
    """A cluster's network; ``system_pods`` has the namespace and name of each such DaemonSet."""

    network: str
    system_pods: Collection[tuple[str, str]] = ()
    # If False, the user installs the network.
    is_supplied: bool = True

    @property
    def has_operator(self) -> bool:
        """Whether Calico's operator works in this cluster."""
        return self.network == "calico" and bool(self.system_pods)

    def explain(self, installed: str) -> tuple[str, str]:
        """Return why a network's pods that are not system pods have no effect, and the remedy."""
        if installed != self.network:
            cause = f"{installed} is idle, because this cluster runs the built-in {self.network}"
            if not self.is_supplied:
                cause = f"{installed} is idle, because this cluster was created for {self.network}"
            if installed == CANAL:
                return cause, "The built-in flannel (--network flannel) is Canal's equivalent"
            if installed not in BUILT_IN:
                return cause, f"Podwire does not emulate {installed}; delete its manifest"
            kind = _KIND_OPTIONS.get(installed)
            if not self.is_supplied:
                option = "--no-install-network" if kind else "--system-pods"
                command = f"podwire up --network {installed} {option}"
                return cause, f"To use {installed}, replace the cluster with that of '{command}'"
            remedy = f"To use {installed}, create the cluster with --network {installed}"
            return cause, f"{remedy} --system-pods" + (f", or {kind}" if kind else "")
        cause = f"the built-in {installed} already runs and does not follow this manifest"
        if self.system_pods:
            namespace, name = [*self.system_pods][-1]
            if not self.is_supplied:
                cause = f"{installed} is emulated only as DaemonSet {namespace}/{name}"
                return cause, "Delete this one, and install it with that namespace and name"
            return cause, f"To configure {installed}, edit DaemonSet {namespace}/{name}"
        return cause, f"To run {installed} in these pods, create the cluster with --system-pods"

    def reasons(self, daemon_set: Object) -> Iterator[Reason]:
        """Yield a reason for each network that a DaemonSet installs without effect."""
        namespace, name = namespace_of(daemon_set), name_of(daemon_set)
        is_operated = self.has_operator and (namespace, name) == (OPERATOR_NAMESPACE, "calico-node")
        if is_operated or (namespace, name) in self.system_pods:
            return
        containers = items(daemon_set, "spec", "template", "spec", "containers")
        for installed in networks_of(str(each.get("image")) for each in containers):
            clause, remedy = self.explain(installed)
            cause = f"DaemonSet {namespace}/{name} has no effect: {clause}."
            kind = NOT_APPLIED if installed == self.network else IDLE
            yield Reason(kind, cause, remedy, subject=("DaemonSet", name, namespace))

    def without_operator(self, obj: Object) -> Iterator[Reason]:
        """Yield why an Installation has no effect in a cluster that lacks ``has_operator``."""
        if obj.get("kind") == "Installation":
            clause, remedy = self.explain("calico")
            cause = f"Installation {name_of(obj)} has no effect: {clause}."
            kind = NOT_APPLIED if self.network == "calico" else IDLE
            yield Reason(kind, cause, remedy, subject=("Installation", name_of(obj), ""))


def running_of(network: str, states: Sequence[SystemPodState]) -> Running:
    """Describe a cluster by what its nodes report."""
    places = dict.fromkeys((each["namespace"], each["name"]) for each in states)
    return Running(network, places, not any(each["manifest"] for each in states))


def without_effect(
    network: str, daemon_sets: Iterable[Object], states: Sequence[SystemPodState]
) -> Iterator[Reason]:
    """Yield the manifests, and the settings of system pods, that no daemon has applied."""
    running = running_of(network, states)
    for reason in (each for daemon_set in daemon_sets for each in running.reasons(daemon_set)):
        # The report of diagnose shows only the cause of a note.
        yield reason._replace(cause=f"{reason.cause} {reason.remedy}.")
    for each in (each for each in states if each["unapplied"]):
        remedy = "To apply the change, restart them"
        cause = f"{each['unapplied'][0]} when pods of {each['name']} started."
        cause += f" {remedy}: {shlex.join(each['restart'])}"
        subject = "DaemonSet", each["name"], each["namespace"]
        yield Reason(NOT_APPLIED, cause, remedy, [each["restart"]], subject=subject)
    ignored = ((x["namespace"], x["name"], text) for x in states for text in x["ignored"])
    for namespace, name, setting in dict.fromkeys(ignored):
        yield ignored_setting(name, setting, ("DaemonSet", name, namespace))


def ignored_setting(program: str, setting: str, subject: tuple[str, str, str]) -> Reason:
    """Return the reason for a setting without effect, whose text says what happens instead."""
    cause = f"{program} ignores a setting that is not emulated: {setting}."
    return Reason(NOT_APPLIED, cause, "Remove it, or do not rely on it here", subject=subject)
