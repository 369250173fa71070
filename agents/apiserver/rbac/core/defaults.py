"""The ClusterRoles and ClusterRoleBindings that every cluster has.

Sources: k8s.io/kubernetes plugin/pkg/auth/authorizer/rbac/bootstrappolicy/policy.go,
controller_policy.go.  The controllers run as one user, ``system:kube-controller-manager``, who
therefore has the roles of all of them.  Left out are the roles for what this cluster does not have.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.apiserver.aggregation.core.identity import CONFIG_MAP
from podwire.agents.apiserver.rbac.core.controller_roles import CONTROLLERS, EVENTS
from podwire.agents.apiserver.rbac.core.policy import GROUP
from podwire.agents.apiserver.rbac.core.rules import ALL, EVERYTHING, Rule, missing, rules_of
from podwire.agents.apiserver.rbac.core.shorthand import READ, READ_WRITE, WRITE, on, urls
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

AUTOUPDATE: Final = "rbac.authorization.kubernetes.io/autoupdate"
CONTROLLER_MANAGER: Final = "system:kube-controller-manager"
SCHEDULER: Final = "system:kube-scheduler"
PROXY: Final = "system:kube-proxy"
MASTERS: Final = "system:masters"
AUTHENTICATED: Final = "system:authenticated"
UNAUTHENTICATED: Final = "system:unauthenticated"
READER: Final = f"{CONFIG_MAP}-reader"
_AGGREGATE: Final = "rbac.authorization.k8s.io/aggregate-to-"
_REVIEWS: Final = (
    on("create", "tokenreviews", "authentication.k8s.io"),
    on("create", "subjectaccessreviews", "authorization.k8s.io"),
)


class _Role(NamedTuple):
    rules: tuple[Rule, ...] = ()
    # The role is the union of those with this label, and has that one itself.
    gathers: str = ""
    part_of: str = ""


# What a kubelet may do: see ``nodes.py`` for what of it concerns its own pods only.
NODE_RULES: Final = (
    *_REVIEWS,
    on("create", "localsubjectaccessreviews", "authorization.k8s.io"),
    on(READ, "services"),
    on("create get list watch update patch", "nodes"),
    on("update patch", "nodes/status"),
    on("create update patch", "events"),
    on("get list watch create delete", "pods"),
    on("update patch", "pods/status"),
    on("create", "pods/eviction"),
    on(READ, "secrets configmaps"),
    on("get", "persistentvolumeclaims persistentvolumes"),
    on("get", "endpoints"),
    on("get create update patch delete", "leases", "coordination.k8s.io"),
    on("create", "serviceaccounts/token"),
    on("get update patch", "persistentvolumeclaims/status"),
)
_SYSTEM: Final = {
    "cluster-admin": _Role(EVERYTHING),
    "admin": _Role(gathers="admin"),
    "edit": _Role(gathers="edit", part_of="admin"),
    "view": _Role(gathers="view", part_of="edit"),
    "system:aggregate-to-admin": _Role(
        (
            on("create", "localsubjectaccessreviews", "authorization.k8s.io"),
            on(READ_WRITE, "roles rolebindings", GROUP),
        ),
        part_of="admin",
    ),
    "system:aggregate-to-edit": _Role(
        (
            on(
                READ,
                "pods/attach pods/exec pods/portforward pods/proxy secrets services/proxy",
            ),
            on("impersonate", "serviceaccounts"),
            on(WRITE, "pods pods/attach pods/exec pods/portforward pods/proxy"),
            on("create", "pods/eviction"),
            on(
                WRITE,
                "configmaps events persistentvolumeclaims replicationcontrollers "
                "replicationcontrollers/scale secrets serviceaccounts services services/proxy",
            ),
            on("create", "serviceaccounts/token"),
            on(
                WRITE,
                "daemonsets deployments deployments/rollback deployments/scale replicasets "
                "replicasets/scale statefulsets statefulsets/scale",
                "apps",
            ),
            on(WRITE, "horizontalpodautoscalers", "autoscaling"),
            on(WRITE, "cronjobs jobs", "batch"),
            on(
                WRITE,
                "daemonsets deployments deployments/rollback deployments/scale ingresses "
                "networkpolicies replicasets replicasets/scale replicationcontrollers/scale",
                "extensions",
            ),
            on(WRITE, "poddisruptionbudgets", "policy"),
            on(WRITE, "ingresses networkpolicies", "networking.k8s.io"),
            on(READ_WRITE, "leases", "coordination.k8s.io"),
        ),
        part_of="edit",
    ),
    "system:aggregate-to-view": _Role(
        (
            on(
                READ,
                "configmaps endpoints persistentvolumeclaims persistentvolumeclaims/status pods "
                "replicationcontrollers replicationcontrollers/scale serviceaccounts services "
                "services/status",
            ),
            on(
                READ,
                "bindings events limitranges namespaces/status pods/log pods/status "
                "replicationcontrollers/status resourcequotas resourcequotas/status",
            ),
            on(READ, "namespaces"),
            on(READ, "endpointslices", "discovery.k8s.io"),
            on(
                READ,
                "controllerrevisions daemonsets daemonsets/status deployments deployments/scale "
                "deployments/status replicasets replicasets/scale replicasets/status statefulsets "
                "statefulsets/scale statefulsets/status",
                "apps",
            ),
            on(READ, "horizontalpodautoscalers horizontalpodautoscalers/status", "autoscaling"),
            on(READ, "cronjobs cronjobs/status jobs jobs/status", "batch"),
            on(
                READ,
                "daemonsets daemonsets/status deployments deployments/scale deployments/status "
                "ingresses ingresses/status networkpolicies replicasets replicasets/scale "
                "replicasets/status replicationcontrollers/scale",
                "extensions",
            ),
            on(READ, "poddisruptionbudgets poddisruptionbudgets/status", "policy"),
            on(READ, "ingresses ingresses/status networkpolicies", "networking.k8s.io"),
        ),
        part_of="view",
    ),
    # As metrics-server's manifest has it.
    "system:aggregated-metrics-reader": _Role(
        (on(READ, "nodes pods", "metrics.k8s.io"),), part_of="view"
    ),
    "system:discovery": _Role(
        (
            urls(
                "/api /api/* /apis /apis/* /healthz /livez /openapi /openapi/* /readyz /version "
                "/version/"
            ),
        )
    ),
    "system:public-info-viewer": _Role((urls("/healthz /livez /readyz /version /version/"),)),
    "system:monitoring": _Role(
        (urls("/healthz /healthz/* /livez /livez/* /metrics /metrics/slis /readyz /readyz/*"),)
    ),
    "system:basic-user": _Role(
        (
            on(
                "create", "selfsubjectaccessreviews selfsubjectrulesreviews", "authorization.k8s.io"
            ),
            on("create", "selfsubjectreviews", "authentication.k8s.io"),
        )
    ),
    "system:auth-delegator": _Role(_REVIEWS),
    "system:kubelet-api-admin": _Role(
        (
            on(READ, "nodes"),
            on("proxy", "nodes"),
            on(ALL, "nodes/log nodes/metrics nodes/proxy nodes/stats"),
        )
    ),
    "system:node": _Role(NODE_RULES),
    "system:node-proxier": _Role(
        (
            on("list watch", "endpoints services"),
            on(READ, "nodes"),
            EVENTS,
            on("list watch", "servicecidrs", "networking.k8s.io"),
            on("list watch", "endpointslices", "discovery.k8s.io"),
        )
    ),
    "system:kube-dns": _Role((on("list watch", "endpoints services"),)),
    "system:persistent-volume-provisioner": _Role(
        (
            on("get list watch create delete", "persistentvolumes"),
            on("get list watch update", "persistentvolumeclaims"),
            on(READ, "storageclasses", "storage.k8s.io"),
            on("watch", "events"),
            EVENTS,
        )
    ),
    CONTROLLER_MANAGER: _Role(
        (
            EVENTS,
            on("create", "leases", "coordination.k8s.io"),
            on("get update", "leases", "coordination.k8s.io", "kube-controller-manager"),
            on("create", "secrets serviceaccounts"),
            on("delete", "secrets"),
            on("get", "configmaps namespaces secrets serviceaccounts"),
            on("update", "secrets serviceaccounts"),
            *_REVIEWS,
            on("list watch", ALL, ALL),
            on("create", "serviceaccounts/token"),
        )
    ),
    SCHEDULER: _Role(
        (
            EVENTS,
            on("create", "leases", "coordination.k8s.io"),
            on("get update", "leases", "coordination.k8s.io", "kube-scheduler"),
            on(READ, "nodes"),
            on("get list watch delete", "pods"),
            on("create", "bindings pods/binding"),
            on("patch update", "pods/status"),
            on(READ, "replicationcontrollers services"),
            on(READ, "replicasets", "apps extensions"),
            on(READ, "statefulsets", "apps"),
            on(READ, "poddisruptionbudgets", "policy"),
            on(READ, "persistentvolumeclaims persistentvolumes"),
            *_REVIEWS,
            on(READ, "csinodes", "storage.k8s.io"),
            on(READ, "namespaces"),
            on(READ, "csidrivers", "storage.k8s.io"),
            on(READ, "csistoragecapacities", "storage.k8s.io"),
        )
    ),
    "system:volume-scheduler": _Role(
        (
            on("get list watch update patch", "persistentvolumes"),
            on(READ, "storageclasses", "storage.k8s.io"),
            on("get list watch update patch", "persistentvolumeclaims"),
        )
    ),
    # The page at /ui shows each user what that user may see.
    "podwire:dashboard": _Role((urls("/ui /ui/*"),)),
    # What kubeadm and a distribution install: cluster DNS, the default StorageClass, and for the
    # first Ingress or Gateway its proxy, which gets no rights that are not here.
    "podwire:addons": _Role(
        (
            on("create", "storageclasses", "storage.k8s.io"),
            on("create", "configmaps namespaces services"),
            on("create", "deployments", "apps"),
            on("create", "ingressclasses", "networking.k8s.io"),
            on("patch update", "ingresses/status", "networking.k8s.io"),
            on("create", "gatewayclasses", "gateway.networking.k8s.io"),
            on(
                "patch",
                "gatewayclasses/status gateways/status httproutes/status",
                "gateway.networking.k8s.io",
            ),
            on("patch", "ipaddresspools/status", "metallb.io"),
            on("patch delete", "configmaps", names="metallb-speakers"),
            on("create", "clusterrolebindings clusterroles", GROUP),
        )
    ),
}


def _user(name: str) -> Object:
    return {"apiGroup": GROUP, "kind": "User", "name": name}


def _group(name: str) -> Object:
    return {"apiGroup": GROUP, "kind": "Group", "name": name}


def _account(name: str) -> Object:
    return {"kind": "ServiceAccount", "name": name, "namespace": "kube-system"}


_BOUND: Final = {
    "cluster-admin": (_group(MASTERS),),
    "system:discovery": (_group(AUTHENTICATED),),
    "system:basic-user": (_group(AUTHENTICATED),),
    "system:public-info-viewer": (_group(AUTHENTICATED), _group(UNAUTHENTICATED)),
    "system:monitoring": (_group("system:monitoring"),),
    "system:node-proxier": (_user(PROXY),),
    "system:kube-dns": (_account("kube-dns"),),
    CONTROLLER_MANAGER: (_user(CONTROLLER_MANAGER),),
    SCHEDULER: (_user(SCHEDULER),),
    "system:volume-scheduler": (_user(SCHEDULER),),
    # Kubelets are judged by ``nodes.py``.
    "system:node": (),
    "podwire:dashboard": (_group(AUTHENTICATED),),
    "podwire:addons": (_user(CONTROLLER_MANAGER),),
}


@functools.cache
def default_objects() -> tuple[Object, ...]:
    """Return the default roles and bindings as they are stored; callers must not modify them."""
    controllers = {f"system:controller:{name}": name for name in CONTROLLERS}
    roles = _SYSTEM | {role: _Role(CONTROLLERS[name]) for role, name in controllers.items()}
    bound = _BOUND | {
        role: (_account(name), _user(CONTROLLER_MANAGER)) for role, name in controllers.items()
    }
    return (
        *(_cluster_role(name, role) for name, role in roles.items()),
        *(_cluster_role_binding(name, subjects) for name, subjects in bound.items()),
        *_of_kube_system(),
    )


def account_objects(accounts: Mapping[str, Sequence[Mapping[str, Any]]]) -> Iterator[Object]:
    """Yield a ClusterRole and its binding for each service account of kube-system with rules."""
    for name, rules in accounts.items():
        yield _cluster_role(name, _Role(rules_of({"rules": [*rules]})))
        yield _cluster_role_binding(name, (_account(name),))


def _cluster_role(name: str, role: _Role) -> Object:
    obj = _object("ClusterRole", name)
    if role.part_of:
        obj["metadata"]["labels"][_AGGREGATE + role.part_of] = "true"
    if role.gathers:
        selector = {"matchLabels": {_AGGREGATE + role.gathers: "true"}}
        obj["aggregationRule"] = {"clusterRoleSelectors": [selector]}
    return obj | {"rules": [rule.to_object() for rule in _gathered(role)]}


def _gathered(role: _Role) -> Iterable[Rule]:
    """Return the rules that the aggregation controller would give a role, to save its writes."""
    if not role.gathers:
        return role.rules
    parts = sorted(name for name, each in _SYSTEM.items() if each.part_of == role.gathers)
    return dict.fromkeys(rule for name in parts for rule in _gathered(_SYSTEM[name]))


def _cluster_role_binding(role: str, subjects: Sequence[Object]) -> Object:
    """Return the binding that has the name of its role."""
    binding = _object("ClusterRoleBinding", role)
    binding["roleRef"] = {"apiGroup": GROUP, "kind": "ClusterRole", "name": role}
    return binding | {"subjects": [*subjects]}


def _of_kube_system() -> tuple[Object, Object]:
    """Return the Role with which extension servers learn whom they can trust, and its binding."""
    role, binding = _object("Role", READER), _object("RoleBinding", f"system::{READER}")
    role["metadata"]["namespace"] = binding["metadata"]["namespace"] = "kube-system"
    role["rules"] = [on(READ, "configmaps", names=CONFIG_MAP).to_object()]
    binding["roleRef"] = {"apiGroup": GROUP, "kind": "Role", "name": READER}
    binding["subjects"] = [_user(CONTROLLER_MANAGER), _user(SCHEDULER)]
    return role, binding


def repaired(obj: Object, default: Object) -> Object | None:
    """An object with what its default has and it lacks; None if there is nothing to do."""
    if dig(obj, "metadata", "annotations", AUTOUPDATE) != "true" or "aggregationRule" in default:
        return None
    if "subjects" in default:
        had = items(obj, "subjects")
        new = [each for each in default["subjects"] if each not in had]
        return {**obj, "subjects": [*had, *new]} if new else None
    if obj.get("rules") == default["rules"]:
        return None
    lacking = missing(rules_of(obj), rules_of(default))
    if not lacking:
        return None
    return {**obj, "rules": [*items(obj, "rules"), *(rule.to_object() for rule in lacking)]}


def _object(kind: str, name: str) -> Object:
    metadata = {
        "name": name,
        "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"},
        "annotations": {AUTOUPDATE: "true"},
    }
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata}
