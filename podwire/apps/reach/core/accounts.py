"""Decides from RBAC objects whether a pod is meant to connect to the API server.

A role alone does not show that.  The pod also needs its account's token, and some roles are used
without a connection from the pod: ``use`` of a PodSecurityPolicy is checked on admission, and the
permission to read ``/metrics`` is checked by the server that the pod scrapes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

# A service account's namespace and name.
Account = tuple[str, str]

TOKEN_TYPE: Final = "kubernetes.io/service-account-token"
TOKEN_ACCOUNT: Final = "kubernetes.io/service-account.name"
_TOKEN_DIRECTORY: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
# The start of a service account's user name, which continues with NAMESPACE:NAME.
_ACCOUNT_USER: Final = "system:serviceaccount:"
# The roles of every cluster that only a client of the API server has a use for.  That is not
# certain for system:auth-delegator, which charts often bind for an optional feature.
_BUILT_IN: Final = (
    *("admin", "cluster-admin", "edit", "view"),
    "extension-apiserver-authentication-reader",
)
_OPENSHIFT_CONSTRAINT: Final = "system:openshift:scc:"
# Admission checks these for the pod's account.
_ADMITTED: Final = frozenset({"podsecuritypolicies", "securitycontextconstraints"})
# The kubelet checks these for the clients of its own port.
_OF_KUBELET: Final = frozenset({"nodes/metrics", "nodes/stats", "nodes/log", "nodes/spec"})


class Grant(NamedTuple):
    """A role such as ``ClusterRole view``; it ``is_certain`` if its rules are known."""

    role: str
    is_certain: bool
    # The role of a controller does; charts often grant single reads for a feature that is off.
    watches_or_writes: bool = True


class Accounts:
    """The service accounts of an input, with their roles and tokens."""

    def __init__(self, objects: Iterable[Object]) -> None:
        self._objects = {(obj["kind"], namespace_of(obj), name_of(obj)): obj for obj in objects}
        self._grants: dict[Account, Grant] = {}
        for obj in self._objects.values():
            if obj["kind"] in ("RoleBinding", "ClusterRoleBinding"):
                self._add_binding(obj)

    def _add_binding(self, binding: Object) -> None:
        """Record a role for its accounts, each of which keeps the one that best shows a need."""
        grant = self._grant_of(binding)
        if grant is None:
            return
        for subject in items(binding, "subjects"):
            if account := _account_of(subject, binding):
                earlier = self._grants.setdefault(account, grant)
                self._grants[account] = max(
                    earlier, grant, key=lambda each: (each.is_certain, each.watches_or_writes)
                )

    def _grant_of(self, binding: Object) -> Grant | None:
        """Return the role of a binding, or None if it is of no use to a client of the API."""
        kind, name = binding["roleRef"]["kind"], binding["roleRef"]["name"]
        namespace = namespace_of(binding) if kind == "Role" else ""
        role = self._objects.get((kind, namespace, name))
        if role is None:
            if name.startswith(_OPENSHIFT_CONSTRAINT):
                return None
            return Grant(f"{kind} {name}", is_certain=name in _BUILT_IN)
        verbs = {"*"} if role.get("aggregationRule") else set()
        for rule in filter(_allows_requests, items(role, "rules")):
            verbs.update(items(rule, "verbs"))
        if not verbs:
            return None
        return Grant(
            f"{kind} {name}", is_certain=True, watches_or_writes=bool(verbs - {"get", "list"})
        )

    def grant_for(self, namespace: str, spec: Object) -> Grant | None:
        """Return a role with which a pod can send requests to the API server, or None."""
        account = account_in(namespace, spec)
        if self._automounts(account, spec) or self._mounts_token(account, spec):
            return self._grants.get(account)
        return None

    def _automounts(self, account: Account, spec: Object) -> bool:
        """Return whether the kubelet adds the token; the pod's setting overrides the account's."""
        for settings in (spec, self._objects.get(("ServiceAccount", *account), {})):
            if (value := settings.get("automountServiceAccountToken")) is not None:
                return bool(value)
        return True

    def _mounts_token(self, account: Account, spec: Object) -> bool:
        """Return whether a container mounts a volume with a token for the API server."""
        volumes = {volume.get("name"): volume for volume in items(spec, "volumes")}
        for container in (*items(spec, "initContainers"), *items(spec, "containers")):
            for mount in items(container, "volumeMounts"):
                volume = volumes.get(mount.get("name"), {})
                # Charts also mount an empty directory there, to hide the token.
                is_in_place = mount.get("mountPath", "").rstrip("/") == _TOKEN_DIRECTORY
                if is_in_place and volume.keys() & {"secret", "projected"}:
                    return True
                if self._has_token(account, volume):
                    return True
        return False

    def _has_token(self, account: Account, volume: Object) -> bool:
        secret_names = [dig(volume, "secret", "secretName")]
        for source in items(volume, "projected", "sources"):
            token = source.get("serviceAccountToken")
            # A token with an audience is for another server, such as Vault or a cloud's.
            if token is not None and "kubernetes" in (token.get("audience") or "kubernetes"):
                return True
            secret_names.append(dig(source, "secret", "name"))
        namespace, account_name = account
        for name in secret_names:
            secret = self._objects.get(("Secret", namespace, name))
            if dig(secret, "metadata", "annotations", TOKEN_ACCOUNT) == account_name:
                return True
        return False


def account_in(namespace: str, spec: Object) -> Account:
    """Return the account of a pod's spec."""
    return namespace, spec.get("serviceAccountName") or spec.get("serviceAccount") or "default"


def _allows_requests(rule: Object) -> bool:
    """Return whether a role's rule allows something that the pod must ask the API server for."""
    resources = set(items(rule, "resources")) - _ADMITTED - _OF_KUBELET
    return bool(resources and set(items(rule, "verbs")) - {"use"})


def _account_of(subject: Object, binding: Object) -> Account | None:
    """Return the namespace and the name of a subject, if it is a service account."""
    if subject["kind"] == "ServiceAccount":
        return subject.get("namespace") or namespace_of(binding), subject["name"]
    if subject["kind"] == "User" and subject["name"].startswith(_ACCOUNT_USER):
        namespace, _, name = subject["name"].removeprefix(_ACCOUNT_USER).partition(":")
        return namespace, name
    return None
