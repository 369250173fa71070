"""The roles and bindings of a cluster, indexed by subject.

A decision examines only the bindings of the user and the user's groups.

Sources: k8s.io/kubernetes pkg/registry/rbac/validation/rule.go, plugin/pkg/auth/authorizer/rbac.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.apiserver.rbac.core.rules import quoted, rules_of
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.rbac.core.attributes import Attributes
    from podwire.agents.apiserver.rbac.core.rules import Rule
    from podwire.emulator.kube.apimachinery.objects import Object

GROUP: Final = "rbac.authorization.k8s.io"
ACCOUNT_PREFIX: Final = "system:serviceaccount:"
# Kinds of allowed requests; the cluster's own programs send about a hundred.
MAX_REMEMBERED: Final = 4096


class RoleRef(NamedTuple):
    """A role that is bound; ``namespace`` is "" for a ClusterRole."""

    kind: str
    namespace: str
    name: str


class Subject(NamedTuple):
    """Who is bound; a service account has the name of its user."""

    is_group: bool
    name: str
    # As upstream describes it: ``ServiceAccount "web/default"``.
    text: str


class Binding(NamedTuple):
    """A RoleBinding, or a ClusterRoleBinding, which has no namespace."""

    namespace: str
    name: str
    role: RoleRef
    subjects: tuple[Subject, ...]

    @classmethod
    def of(cls, obj: Object) -> Binding:
        """The binding of an API object."""
        namespace = namespace_of(obj)
        kind, name = (str(dig(obj, "roleRef", key) or "") for key in ("kind", "name"))
        role = RoleRef(kind, namespace if kind == "Role" else "", name)
        found = (_subject(each, namespace) for each in items(obj, "subjects"))
        return cls(namespace, name_of(obj), role, tuple(filter(None, found)))

    def reason(self, user: UserInfo) -> str:
        """Why it allows something to a user."""
        kind, name = "ClusterRoleBinding", self.name
        if self.namespace:
            kind, name = "RoleBinding", f"{name}/{self.namespace}"
        subject = next(
            each.text
            for each in self.subjects
            if (each.name in user.groups if each.is_group else each.name == user.name)
        )
        role = f'{self.role.kind} "{self.role.name}"'
        return f'RBAC: allowed by {kind} "{name}" of {role} to {subject}'


def _subject(obj: Object, namespace: str) -> Subject | None:
    kind, name = str(obj.get("kind")), str(obj.get("name") or "")
    if kind in ("User", "Group"):
        return Subject(kind == "Group", name, f'{kind} "{name}"')
    place = str(obj.get("namespace") or namespace)
    if kind != "ServiceAccount" or not place:
        return None
    return Subject(False, f"{ACCOUNT_PREFIX}{place}:{name}", f'{kind} "{name}/{place}"')


class Decision(NamedTuple):
    """``reason`` says which binding allows it, or which roles that are bound do not exist."""

    allowed: bool
    reason: str = ""


class _Role:
    """Parses a role at its first use, which most default roles never have."""

    def __init__(self, obj: Object) -> None:
        self._obj = obj

    @functools.cached_property
    def rules(self) -> tuple[Rule, ...]:
        return rules_of(self._obj)


class Policy:
    """Roles and bindings, changed one by one as the cluster's objects change."""

    def __init__(self) -> None:
        self._roles: dict[RoleRef, _Role] = {}
        self._bindings: dict[tuple[str, str], Binding] = {}
        # (namespace or "" for the cluster, is_group, subject) → the ordered set of binding names.
        self._bound: dict[tuple[str, bool, str], dict[str, None]] = {}
        # Requests that are allowed for any name.  Each change replaces the set, so that a thread
        # cannot add an outdated decision to the current one.
        self._allowed: set[tuple[object, ...]] = set()

    def put_role(self, obj: Object) -> None:
        """Add or replace a Role or ClusterRole."""
        self._roles[_reference(namespace_of(obj), name_of(obj))] = _Role(obj)
        self._allowed = set()

    def drop_role(self, namespace: str, name: str) -> None:
        """Remove a Role, or a ClusterRole for the namespace ""."""
        self._roles.pop(_reference(namespace, name), None)
        self._allowed = set()

    def put_binding(self, obj: Object) -> None:
        """Add or replace a RoleBinding or ClusterRoleBinding."""
        binding = Binding.of(obj)
        self.drop_binding(binding.namespace, binding.name)
        self._bindings[binding.namespace, binding.name] = binding
        for subject in binding.subjects:
            key = (binding.namespace, subject.is_group, subject.name)
            self._bound.setdefault(key, {})[binding.name] = None

    def drop_binding(self, namespace: str, name: str) -> None:
        """Remove a RoleBinding, or a ClusterRoleBinding for the namespace ""."""
        old = self._bindings.pop((namespace, name), None)
        if old is None:
            return
        for subject in old.subjects:
            key = (namespace, subject.is_group, subject.name)
            names = self._bound.get(key, {})
            names.pop(name, None)
            if not names:
                self._bound.pop(key, None)
        self._allowed = set()

    def rules(self, role: RoleRef) -> tuple[Rule, ...] | None:
        """The rules of a role, None if it does not exist."""
        found = self._roles.get(role)
        return None if found is None else found.rules

    def allows(self, user: UserInfo, attributes: Attributes) -> bool:
        """Return whether a request is allowed; a repeated kind of request costs one lookup."""
        verb, group, resource, subresource, _, namespace, path, _ = attributes
        key = (user.name, user.groups, verb, group, resource, subresource, namespace, path)
        allowed = self._allowed
        if key in allowed:
            return True
        rule = next((rule for _, rule in self._grants(user, attributes)), None)
        if rule is not None and not rule.names:
            if len(allowed) >= MAX_REMEMBERED:
                allowed.clear()
            allowed.add(key)
        return rule is not None

    def find(self, user: UserInfo, attributes: Attributes) -> Binding | None:
        """The binding that allows a request, None if there is none."""
        return next((binding for binding, _ in self._grants(user, attributes)), None)

    def _grants(self, user: UserInfo, attributes: Attributes) -> Iterator[tuple[Binding, Rule]]:
        for binding in self._bindings_of(user, attributes.namespace):
            for rule in self.rules(binding.role) or ():
                if rule.allows(attributes):
                    yield binding, rule

    def decide(self, user: UserInfo, attributes: Attributes) -> Decision:
        """Whether a request is allowed, and why."""
        binding = self.find(user, attributes)
        if binding is not None:
            return Decision(True, binding.reason(user))
        absent = self._absent(user, attributes.namespace)
        return Decision(False, f"RBAC: {absent}" if absent else "")

    def rules_of_user(self, user: UserInfo, namespace: str) -> tuple[list[Rule], str]:
        """All that a user may do in a namespace, and the roles that are missing, as a text."""
        bindings = dict.fromkeys(self._bindings_of(user, namespace))
        found = [rule for binding in bindings for rule in self.rules(binding.role) or ()]
        return found, self._absent(user, namespace)

    def _absent(self, user: UserInfo, namespace: str) -> str:
        """Which roles that are bound to a user do not exist, as Go prints several errors."""
        roles = dict.fromkeys(binding.role for binding in self._bindings_of(user, namespace))
        texts = [
            f'{role.kind.lower()}.{GROUP} "{role.name}" not found'
            for role in roles
            if role not in self._roles
        ]
        return texts[0] if len(texts) == 1 else f"[{', '.join(texts)}]" if texts else ""

    def _bindings_of(self, user: UserInfo, namespace: str) -> Iterator[Binding]:
        """Yield a user's bindings, cluster-wide ones first; once for each subject that matches."""
        subjects = ((False, user.name), *((True, group) for group in user.groups))
        for place in ("", namespace) if namespace else ("",):
            for is_group, subject in subjects:
                # A copy, because CEL expressions authorize in a thread while bindings change.
                for name in tuple(self._bound.get((place, is_group, subject), ())):
                    if binding := self._bindings.get((place, name)):
                        yield binding


def _reference(namespace: str, name: str) -> RoleRef:
    return RoleRef("Role" if namespace else "ClusterRole", namespace, name)


def escalation(user: UserInfo, lacking: list[Rule], unresolved: str) -> str:
    """Why a user may not grant rules."""
    lines = "\n".join(sorted({str(rule) for rule in lacking}))
    text = (
        f'user "{user.name}" (groups={quoted(user.groups)}) is attempting to grant RBAC '
        f"permissions not currently held:\n{lines}"
    )
    return f"{text}; resolution errors: [{unresolved}]" if unresolved else text
