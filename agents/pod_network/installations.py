"""Decides which pod network the user's manifests select, and explains those without effect.

The API server's warning, the status of a pod and the note of diagnosis share these texts.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import OPERATOR_NAMESPACE
from podwire.emulator.kube.client.meta import is_deleting

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network.settings import Network
    from podwire.emulator.host.control.node_state import Launcher, SystemPodState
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
# The networks whose images the nodes recognize.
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


def images_of(workload: Object) -> Iterator[str]:
    """Yield the images of a DaemonSet's or Deployment's containers."""
    containers = items(workload, "spec", "template", "spec", "containers")
    return (str(each.get("image")) for each in containers)


def is_operator(deployment: Object) -> bool:
    """Return whether a Deployment runs Calico's operator."""
    return OPERATOR_IMAGE in map(short_name, images_of(deployment))


def installed_networks(
    pods: Mapping[str, SystemPod], daemon_sets: Iterable[Object], deployments: Iterable[Object]
) -> list[str]:
    """Return the networks of ``pods`` whose DaemonSet or operator exists, in that order."""
    places = {(namespace_of(each), name_of(each)) for each in daemon_sets if not is_deleting(each)}
    has_operator = any(is_operator(each) and not is_deleting(each) for each in deployments)
    return [
        network
        for network, pod in pods.items()
        if any((namespace, pod.name) in places for namespace in (pod.namespace, *pod.namespaces))
        or (has_operator and network == of_image(OPERATOR_IMAGE))
    ]


def choose_network(current: str, installed: Sequence[str]) -> str:
    """Return the network to run: the current one, until it is removed and another is installed."""
    return current if current in installed or not installed else installed[0]


class Alternative(NamedTuple):
    """A network that the user may install instead: its DaemonSet, and the URL of its manifest."""

    network: str
    daemon_set: str
    manifest: str


def alternatives_to(current: Network, installable: Iterable[Network]) -> tuple[Alternative, ...]:
    """Describe the other networks that a manifest can select."""
    return tuple(
        Alternative(each.name, f"{pod.namespace}/{pod.name}", each.manifest.url)
        for each in installable
        if each.name != current.name and each.manifest and (pod := each.system_pod())
    )


class Running(NamedTuple):
    """A cluster's network; ``system_pods`` has the namespace and name of each such DaemonSet."""

    network: str
    system_pods: Collection[tuple[str, str]] = ()
    # If False, the user installs the network.
    is_supplied: bool = True
    alternatives: Sequence[Alternative] = ()
    # Whether its manifest is installed; that matters only with ``alternatives``.
    is_installed: bool = True
    launcher: Launcher = "up"

    @property
    def has_operator(self) -> bool:
        """Whether Calico's operator works in this cluster."""
        return self.network == "calico" and bool(self.system_pods)

    def explain(self, installed: str) -> tuple[str, str]:
        """Return why a network's pods that are not system pods have no effect, and the remedy."""
        if installed != self.network:
            return self._explain_other(installed)
        cause = f"the built-in {installed} already runs and does not follow this manifest"
        if self.system_pods:
            namespace, name = [*self.system_pods][-1]
            if not self.is_supplied:
                cause = f"{installed} is emulated only as DaemonSet {namespace}/{name}"
                return cause, "Delete this one, and install it with that namespace and name"
            return cause, f"To configure {installed}, edit DaemonSet {namespace}/{name}"
        return cause, f"To run {installed} in these pods, create the cluster with --system-pods"

    def _explain_other(self, installed: str) -> tuple[str, str]:
        for other in (each for each in self.alternatives if each.network == installed):
            if self.is_installed:
                return (
                    f"{installed} does not run while {self.network} is installed",
                    f"Delete {self.network}'s manifest, and the nodes restart with {installed}",
                )
            return (
                f"{installed} runs once the nodes have restarted for DaemonSet {other.daemon_set}",
                "Wait a moment, or install it with that namespace and name",
            )
        names = " or ".join(sorted([self.network, *(each.network for each in self.alternatives)]))
        cause = f"{installed} does not run, because this cluster's network is {names}"
        if installed == CANAL:
            return cause, "The built-in flannel (--network flannel) is Canal's equivalent"
        if installed not in BUILT_IN:
            return cause, f"Podwire does not emulate {installed}; delete its manifest"
        return cause, f"To use {installed}, {self._how_to_select(installed)}"

    def _how_to_select(self, network: str) -> str:
        kind = _KIND_OPTIONS.get(network)
        if self.is_supplied or kind is None:
            creation = f"create the cluster with --network {network} --system-pods"
            return f"{creation}, or {kind}" if kind else creation
        if self.launcher == "compose":
            return f"run 'PODWIRE_NETWORK={network} docker compose up --detach'"
        if self.launcher == "terminals":
            return f"restart the control plane with --network {network}"
        command = f"podwire up --network {network} --no-install-network"
        return f"replace the cluster with that of '{command}'"

    def reasons(self, daemon_set: Object) -> Iterator[Reason]:
        """Yield a reason for each network that a DaemonSet installs without effect."""
        namespace, name = namespace_of(daemon_set), name_of(daemon_set)
        is_operated = self.has_operator and (namespace, name) == (OPERATOR_NAMESPACE, "calico-node")
        if is_operated or (namespace, name) in self.system_pods:
            return
        for installed in networks_of(images_of(daemon_set)):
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
    own = [each for each in states if each["manifest"]]
    if not own:
        return Running(network, places)
    # JSON has turned them into lists.
    alternatives = [Alternative(*each) for each in own[0]["alternatives"]]
    is_installed = not all(each["is_awaited"] for each in own)
    return Running(network, places, False, alternatives, is_installed, own[0]["launcher"])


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
