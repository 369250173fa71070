"""Prevents privilege escalation: users can grant only the permissions that they have.

Sources: k8s.io/kubernetes pkg/registry/rbac/{escalation_check.go,*/policybased/storage.go}.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.rbac.core.attributes import Attributes
from podwire.agents.apiserver.rbac.core.defaults import MASTERS
from podwire.agents.apiserver.rbac.core.policy import GROUP, Binding, escalation
from podwire.agents.apiserver.rbac.core.rules import EVERYTHING, missing, rules_of
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.rbac.core.policy import Policy
    from podwire.agents.apiserver.rbac.core.rules import Rule
    from podwire.emulator.kube.apimachinery.objects import Object

# Changes that only help the garbage collector grant nothing.
_FOR_COLLECTION: Final = ("ownerReferences", "finalizers", "managedFields", "resourceVersion")


def check_write(
    policy: Policy, user: UserInfo, plural: str, new: Object, old: Object | None
) -> None:
    """Raise StatusError 403 if ``new`` grants more than the user has; 404 for an unknown role."""
    if MASTERS in user.groups or (old is not None and _meant(new) == _meant(old)):
        return
    if plural in ("roles", "clusterroles"):
        _check_role(policy, user, plural, new, old)
    else:
        _check_binding(policy, user, plural, new)


def _meant(obj: Object) -> Object:
    metadata = {k: v for k, v in obj["metadata"].items() if k not in _FOR_COLLECTION}
    return {**obj, "metadata": metadata}


def _check_role(
    policy: Policy, user: UserInfo, plural: str, new: Object, old: Object | None
) -> None:
    # A request to create has no name in its path, so that resourceNames do not allow it.
    name = "" if old is None else name_of(old)
    attributes = Attributes("escalate", GROUP, plural, name=name, namespace=namespace_of(new))
    if policy.find(user, attributes) is not None:
        return
    _reject_escalation(policy, user, plural, new, rules_of(new))
    if new.get("aggregationRule") or (old or {}).get("aggregationRule"):
        held, _ = policy.rules_of_user(user, "")
        if missing(held, EVERYTHING):
            why = "must have cluster-admin privileges to use the aggregationRule"
            raise errors.forbidden(plural, GROUP, name_of(new), why)


def _check_binding(policy: Policy, user: UserInfo, plural: str, new: Object) -> None:
    binding = Binding.of(new)
    role = binding.role
    if role.kind not in ("Role", "ClusterRole"):
        return  # The validation refuses it.
    of_role = f"{role.kind.lower()}s"
    attributes = Attributes("bind", GROUP, of_role, name=role.name, namespace=binding.namespace)
    if policy.find(user, attributes) is not None:
        return
    rules = policy.rules(role)
    if rules is None:
        raise errors.not_found(of_role, GROUP, role.name)
    _reject_escalation(policy, user, plural, new, rules)


def _reject_escalation(
    policy: Policy, user: UserInfo, plural: str, new: Object, rules: Iterable[Rule]
) -> None:
    held, absent = policy.rules_of_user(user, namespace_of(new))
    if lacking := missing(held, rules):
        raise errors.forbidden(plural, GROUP, name_of(new), escalation(user, lacking, absent))
