"""Finds the annotations and objects that have no effect, and builds the Events about them; pure.

Fields that have no effect come from the table in ``kube/fields``.  The API server returns
the same texts as warnings.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Protocol

from podwire.agents.controllers.shared.core.actions import Emit
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client import bandwidth
from podwire.emulator.kube.client.addon_kinds import (
    NOT_ENFORCED,
    OPERATOR_GROUP,
    is_unenforced_policy,
)
from podwire.emulator.kube.client.meta import SOURCE_RANGES, controller_of, object_reference, uid_of
from podwire.emulator.kube.fields.entries import REASON
from podwire.emulator.kube.fields.gaps import find_gaps
from podwire.emulator.kube.metallb.allocation import PREFIXES, REQUESTS
from podwire.emulator.kube.metallb.kinds import GROUP as METALLB
from podwire.emulator.userland.ingress.core.access import annotation_closures
from podwire.emulator.userland.ingress.core.rules import ANNOTATIONS as NGINX_ANNOTATIONS
from podwire.emulator.userland.ingress.core.rules import PREFIX as NGINX
from podwire.emulator.userland.ingress.core.settings import (
    CONFIG_MAP,
    config_map_warnings,
    value_problem,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Mapping

    from podwire.agents.pod_network.installations import Running
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

    # Returns the warnings about an object of a kind.
    Check = Callable[[str, Object], tuple[str, ...]]

# The API server's limit for the note of an Event.
MAX_MESSAGE: Final = 1024
NO_POLICIES: Final = (
    "this NetworkPolicy has no effect: enforcement is not emulated on this pod network; use "
    "Calico, Weave, or flannel or gossip with networkPolicies: true"
)
_CALICO: Final = ("cni.projectcalico.org/", "qos.projectcalico.org/", "projectcalico.org/")
# Prefixes of the annotations that configure a network, by the kind that they are read from.
_PREFIXES: Final = {
    "Pod": (
        *_CALICO,
        "k8s.v1.cni.cncf.io/",
        "v1.multus-cni.io/",
    ),
    "Namespace": _CALICO,
    "Node": (*_CALICO, "flannel.alpha.coreos.com/"),
    "Service": (*_CALICO, "metallb.io/", "metallb.universe.tf/"),
}
# Prefixes of the annotations for cloud providers, service meshes and other controllers, and of
# those that Kubernetes no longer reads.  A user's own controller may implement them.
_ADDONS: Final = ("k8s.ovn.org/", "ovn.kubernetes.io/", "kube-router.io/", "kube-vip.io/")
_MESHES: Final = ("linkerd.io/inject", "config.linkerd.io/")
_OF_OTHERS: Final = {
    "Pod": (
        *(*_ADDONS, *_MESHES, "sidecar.istio.io/", "traffic.sidecar.istio.io/", "io.cilium."),
        *("policy.cilium.io/", "pod.beta.kubernetes.io/hostname", "vpc.amazonaws.com/"),
        *("pod.beta.kubernetes.io/subdomain", "security.alpha.kubernetes.io/sysctls"),
        "security.alpha.kubernetes.io/unsafe-sysctls",
    ),
    "Namespace": (*_ADDONS, *_MESHES, "net.beta.kubernetes.io/"),
    "Node": (*_ADDONS, "io.cilium.", "network.cilium.io/", "cilium.io/"),
    "Service": (
        *(*_ADDONS, "service.beta.kubernetes.io/", "service.alpha.kubernetes.io/", "io.cilium"),
        *("service.cilium.io/", "lbipam.cilium.io/", "cloud.google.com/", "networking.gke.io/"),
        *("external-dns.alpha.kubernetes.io/", "networking.istio.io/"),
    ),
    "Ingress": (
        *(NGINX, "ingress.kubernetes.io/", "nginx.org/", "nginx.com/", "haproxy.org/"),
        *("traefik.ingress.kubernetes.io/", "alb.ingress.kubernetes.io/", "networking.gke.io/"),
        *("kubernetes.io/ingress.allow-http", "kubernetes.io/ingress.global-static-ip-name"),
        *("kubernetes.io/tls-acme", "cert-manager.io/", "external-dns.alpha.kubernetes.io/"),
    ),
}
_IMPLEMENTED: Final = frozenset((SOURCE_RANGES, *(NGINX + name for name in NGINX_ANNOTATIONS)))
# The loadbalancer controller reads these.
_OF_BALANCERS: Final = frozenset(prefix + name for prefix in PREFIXES for name in REQUESTS)
# These report state and request nothing, except the first two.
_WITHOUT_WARNING: Final = frozenset(
    (
        *("metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs"),
        *("metallb.io/ip-allocated-from-pool", "metallb.universe.tf/ip-allocated-from-pool"),
        *("k8s.v1.cni.cncf.io/network-status", "k8s.v1.cni.cncf.io/networks-status"),
        *(f"cni.projectcalico.org/{each}" for each in ("containerID", "podIP", "podIPs")),
    )
)
_TEMPLATE: Final = ("spec", "template")
_POD_TEMPLATES: Final = {
    **dict.fromkeys(("Deployment", "ReplicaSet", "ReplicationController"), _TEMPLATE),
    **dict.fromkeys(("DaemonSet", "StatefulSet", "Job"), _TEMPLATE),
    "CronJob": ("spec", "jobTemplate", *_TEMPLATE),
}


class Features(Protocol):
    """What a pod network implements; see ``ControlPlaneNetwork``."""

    enforces_policies: bool

    def annotation_problem(self, kind: str, key: str, value: str) -> str: ...

    def operator_warnings(self, obj: Object) -> tuple[str, ...]: ...


def findings(
    network: Features,
    kind: str,
    obj: Object,
    *,
    own_groups: Collection[str] = (),
    has_routers: bool = True,
    has_ipv6: bool = False,
    running: Running | None = None,
) -> tuple[str, ...]:
    """Return one line for each part of an object that has no effect.

    ``has_routers`` is whether the cluster has machines that could be MetalLB's BGP peers.
    """
    group = str(obj.get("apiVersion")).rpartition("/")[0]
    if is_unenforced_policy(group, kind, own_groups):
        return (f"this {kind} ({group}) has no effect: {NOT_ENFORCED}",)
    if group == METALLB:
        from podwire.emulator.kube.metallb.validation import warnings

        return tuple(warnings(kind, obj, has_routers=has_routers, has_ipv6=has_ipv6))
    if group == OPERATOR_GROUP and running:
        if running.has_operator:
            return network.operator_warnings(obj)
        return tuple(f"{each.cause} {each.remedy}" for each in running.without_operator(obj))
    if kind == "NetworkPolicy":
        is_builtin = "podSelector" in (obj.get("spec") or {})
        return (NO_POLICIES,) if is_builtin and not network.enforces_policies else ()
    if kind == "ConfigMap" and not group and name_of(obj).endswith(CONFIG_MAP):
        return tuple(config_map_warnings(obj.get("data") or {}))
    idle = running.reasons(obj) if running and (group, kind) == ("apps", "DaemonSet") else ()
    return (*(f"{each.cause} {each.remedy}" for each in idle), *_of_metadata(network, kind, obj))


def _of_metadata(network: Features, kind: str, obj: Object) -> tuple[str, ...]:
    holder: Any = obj
    if kind in _POD_TEMPLATES:
        for step in _POD_TEMPLATES[kind]:
            holder = holder.get(step) if isinstance(holder, dict) else None
        kind = "Pod"
    metadata = holder.get("metadata") if isinstance(holder, dict) else None
    annotations = metadata.get("annotations") if isinstance(metadata, dict) else None
    if kind not in _OF_OTHERS or not isinstance(annotations, dict):
        return ()
    is_balanced = kind == "Service" and (obj.get("spec") or {}).get("type") == "LoadBalancer"
    if is_balanced:
        annotations = {key: annotations[key] for key in annotations if key not in _OF_BALANCERS}
    return tuple(_of_annotations(network, kind, annotations))


def _of_annotations(network: Features, kind: str, annotations: Mapping[str, Any]) -> Iterator[str]:
    closures = _closures(annotations) if kind == "Ingress" else {}
    for key, value in annotations.items():
        if key in closures:
            yield f"because of {key}, the built-in controller responds with 503: {closures[key]}"
        elif key.startswith(_OF_OTHERS[kind]) and key not in _IMPLEMENTED:
            yield f"the annotation {key} is not emulated: no built-in component reads it"
        elif key in _IMPLEMENTED and (
            problem := value_problem(key.removeprefix(NGINX), str(value))
        ):
            yield f"the annotation {key} has no effect: {problem}"
        if not key.startswith(_PREFIXES.get(kind, ())) or key in _WITHOUT_WARNING:
            continue
        if kind == "Pod" and key in bandwidth.ENFORCED:
            continue
        if kind == "Pod" and bandwidth.is_unenforced(key):
            yield f"the annotation {key} is a limit that is not emulated, so the pod does not start"
        elif key in _OF_BALANCERS:
            yield f"the annotation {key} has no effect: the Service is not of type LoadBalancer"
        elif problem := network.annotation_problem(kind, key, str(value)):
            yield f"the annotation {key} has no effect: {problem}"


def _closures(annotations: Mapping[str, Any]) -> dict[str, str]:
    """Return why the rules of an Ingress are not served, by the keys of its annotations."""
    ours = (key for key in annotations if key.startswith(NGINX))
    options = {key.removeprefix(NGINX): str(annotations[key]) for key in ours}
    return {NGINX + name: reason for name, reason in annotation_closures(options)}


def warning(
    check: Check, resource: Resource, old: Object | None, new: Object | None
) -> Emit | None:
    """Return the Event for the warnings that a change adds to an object."""
    if new is None or not (found := check(resource.kind, new)):
        return None
    earlier = check(resource.kind, old) if old is not None and uid_of(old) == uid_of(new) else ()
    message = "; ".join(text for text in found if text not in earlier)[:MAX_MESSAGE]
    return Emit(object_reference(new, resource), "Warning", REASON, message) if message else None


def field_warnings(
    resource: Resource, old: Object | None, new: Object | None, *, upstream: bool
) -> list[Emit]:
    """Return one Event for each reason among the fields without an effect that a change adds.

    With ``upstream``, the real control plane runs, which implements its own fields.
    """
    if new is None or _has_template_of_owner(resource, new):
        return []
    earlier = set()
    if old is not None and uid_of(old) == uid_of(new):
        if old.get("spec") == new.get("spec"):
            return []
        earlier = {gap.text for gap in find_gaps(resource.group, resource.kind, old)}
    texts: dict[str, list[str]] = {}
    for gap in find_gaps(resource.group, resource.kind, new):
        if gap.text not in earlier and not (upstream and gap.entry.by_control_plane):
            texts.setdefault(gap.entry.reason, []).append(gap.text)
    return [
        Emit(object_reference(new, resource), "Warning", reason, "; ".join(found)[:MAX_MESSAGE])
        for reason, found in texts.items()
    ]


def _has_template_of_owner(resource: Resource, obj: Object) -> bool:
    """Return whether an object only repeats a Deployment or CronJob, which has the Event."""
    if resource.kind not in ("ReplicaSet", "Job"):
        return False
    return (controller_of(obj) or {}).get("kind") in ("Deployment", "CronJob")
