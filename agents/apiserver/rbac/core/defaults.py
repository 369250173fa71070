"""The roles and bindings that every cluster has, and how a stored one is reconciled with them.

Upstream's are recorded from a running kube-apiserver by ``tests.support.apiserver.default_roles``.
Podwire's controllers run as one user, ``system:kube-controller-manager``, who is therefore bound to
the roles of all controllers.
Source: k8s.io/component-helpers auth/rbac/reconciliation.
"""

from __future__ import annotations

import functools
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.rbac.core.policy import GROUP
from podwire.agents.apiserver.rbac.core.rules import Rule, missing, rules_of
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, parse_json

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

RECORDED: Final = Path(__file__).parents[2] / "data" / "default_roles.json"
AUTOUPDATE: Final = "rbac.authorization.kubernetes.io/autoupdate"
CONTROLLER_MANAGER: Final = "system:kube-controller-manager"
MASTERS: Final = "system:masters"
AUTHENTICATED: Final = "system:authenticated"
UNAUTHENTICATED: Final = "system:unauthenticated"
_CONTROLLER: Final = "system:controller:"
_GATEWAY: Final = "gateway.networking.k8s.io"
_CONTROLLERS_USER: Final = {"kind": "User", "apiGroup": GROUP, "name": CONTROLLER_MANAGER}


def _on(verbs: str, resources: str, group: str = "", names: str = "") -> Rule:
    return Rule((*verbs.split(),), (group,), (*resources.split(),), (*names.split(),))


def _own_objects() -> Iterator[Object]:
    """Yield what Podwire's own components need in addition to upstream's defaults."""
    # As metrics-server's manifest has it.
    rule = _on("get list watch", "nodes pods", "metrics.k8s.io")
    reader = _cluster_role("system:aggregated-metrics-reader", [rule])
    reader["metadata"]["labels"][f"{GROUP}/aggregate-to-view"] = "true"
    yield reader
    # The page at /ui shows each user what that user may see.
    everyone = {"kind": "Group", "apiGroup": GROUP, "name": AUTHENTICATED}
    yield from _granted("podwire:dashboard", everyone, [Rule(("get",), urls=("/ui", "/ui/*"))])
    # What kubeadm and a distribution install: cluster DNS, the default StorageClass, and for the
    # first Ingress or Gateway its proxy, which gets no rights that are not here.
    addons = (
        _on("create", "storageclasses", "storage.k8s.io"),
        _on("create", "configmaps namespaces services"),
        _on("create", "deployments", "apps"),
        _on("create", "ingressclasses", "networking.k8s.io"),
        _on("patch update", "ingresses/status", "networking.k8s.io"),
        _on("create", "gatewayclasses", _GATEWAY),
        _on("patch", "gatewayclasses/status gateways/status httproutes/status", _GATEWAY),
        _on("patch", "ipaddresspools/status", "metallb.io"),
        _on("patch delete", "configmaps", names="metallb-speakers"),
        _on("create", "clusterrolebindings clusterroles", GROUP),
    )
    yield from _granted("podwire:addons", _CONTROLLERS_USER, addons)


@functools.cache
def default_objects() -> tuple[Object, ...]:
    """Return the default roles and bindings as they are stored; callers must not modify them."""
    objects = (*parse_json(RECORDED.read_bytes()), *_own_objects())
    roles = sorted((each for each in objects if each["kind"] == "ClusterRole"), key=name_of)
    for obj in objects:
        if "aggregationRule" in obj:
            obj["rules"] = _aggregated(obj, roles)
        elif obj["kind"] == "ClusterRoleBinding" and name_of(obj).startswith(_CONTROLLER):
            obj["subjects"].append(_CONTROLLERS_USER)
    return objects


def _aggregated(role: Object, roles: Sequence[Object]) -> list[Object]:
    """Return the rules that the aggregation controller would give a role, to save its writes."""
    if "rules" in role:
        return items(role, "rules")
    (selector,) = role["aggregationRule"]["clusterRoleSelectors"]
    labels = selector["matchLabels"].items()
    parts = (each for each in roles if labels <= each["metadata"]["labels"].items())
    return _union([], (rule for part in parts for rule in _aggregated(part, roles)))


@functools.cache
def node_rules() -> tuple[Rule, ...]:
    """Return what kubelets may do: see ``nodes.py`` for what of it concerns only their own pods."""
    return rules_of(next(each for each in default_objects() if name_of(each) == "system:node"))


def account_objects(accounts: Mapping[str, Sequence[Mapping[str, Any]]]) -> Iterator[Object]:
    """Yield a ClusterRole and its binding for each service account of kube-system with rules."""
    for name, rules in accounts.items():
        account = {"kind": "ServiceAccount", "name": name, "namespace": "kube-system"}
        yield from _granted(name, account, rules_of({"rules": [*rules]}))


def _granted(name: str, subject: Object, rules: Iterable[Rule]) -> tuple[Object, Object]:
    """Return a ClusterRole, and the binding of the same name that gives it to a subject."""
    role = {"apiGroup": GROUP, "kind": "ClusterRole", "name": name}
    binding = _object("ClusterRoleBinding", name) | {"roleRef": role, "subjects": [subject]}
    return _cluster_role(name, rules), binding


def _cluster_role(name: str, rules: Iterable[Rule]) -> Object:
    return _object("ClusterRole", name) | {"rules": [rule.to_object() for rule in rules]}


def _object(kind: str, name: str) -> Object:
    metadata = {
        "name": name,
        "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"},
        "annotations": {AUTOUPDATE: "true"},
    }
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata}


def repaired(obj: Object, default: Object) -> Object | None:
    """Return an object with what its default has and it lacks; None if there is nothing to do.

    A binding to another role becomes the default itself, which has to replace it.
    """
    if dig(obj, "metadata", "annotations", AUTOUPDATE) == "false":
        return None
    if obj.get("roleRef") != default.get("roleRef"):
        return default
    new: Object = {**obj, "metadata": {**obj["metadata"]}}
    for key in ("labels", "annotations"):
        new["metadata"][key] = default["metadata"][key] | (obj["metadata"].get(key) or {})
    if "subjects" in default:
        new["subjects"] = _union(items(obj, "subjects"), default["subjects"])
    elif "aggregationRule" in default:
        path = ("aggregationRule", "clusterRoleSelectors")
        new[path[0]] = {path[1]: _union(items(obj, *path), items(default, *path))}
    elif "rules" in default:
        new.pop("aggregationRule", None)
        if obj.get("rules") != default["rules"]:
            lacking = missing(rules_of(obj), rules_of(default))
            new["rules"] = [*items(obj, "rules"), *(rule.to_object() for rule in lacking)]
    return None if new == obj else new


def _union(had: list[Object], more: Iterable[Object]) -> list[Object]:
    found = [*had]
    found.extend(each for each in more if each not in found)
    return found
