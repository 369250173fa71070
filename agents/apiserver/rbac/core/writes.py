"""The permissions that a write needs for its content: to grant, to sign, and to read parameters.

Sources: k8s.io/kubernetes pkg/registry/rbac/{escalation_check.go,*/policybased/storage.go},
pkg/registry/admissionregistration/*/authz.go, plugin/pkg/admission/certificates.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.rbac.core.attributes import Attributes
from podwire.agents.apiserver.rbac.core.defaults import MASTERS
from podwire.agents.apiserver.rbac.core.policy import GROUP, Binding, escalation
from podwire.agents.apiserver.rbac.core.rules import ALL, EVERYTHING, missing, rules_of
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.rbac.core.policy import Policy
    from podwire.agents.apiserver.rbac.core.rules import Rule
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Lister, Registry, ResourceType

# Changes that only help the garbage collector grant nothing.
_FOR_COLLECTION: Final = ("ownerReferences", "finalizers", "managedFields", "resourceVersion")


def check_write(
    policy: Policy, user: UserInfo, plural: str, new: Object, old: Object | None, name: str = ""
) -> None:
    """Raise StatusError 403 if ``new`` grants more than the user has; 404 for an unknown role.

    ``name`` is that in the request's path.  A POST has none, so resourceNames do not allow it.
    """
    if MASTERS in user.groups or (old is not None and _meant(new) == _meant(old)):
        return
    if plural in ("roles", "clusterroles"):
        _check_role(policy, user, plural, new, old, name)
    else:
        _check_binding(policy, user, plural, new)


def _meant(obj: Object) -> Object:
    metadata = {k: v for k, v in obj["metadata"].items() if k not in _FOR_COLLECTION}
    return {**obj, "metadata": metadata}


def _check_role(
    policy: Policy, user: UserInfo, plural: str, new: Object, old: Object | None, name: str
) -> None:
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


def check_decision(
    policy: Policy, user: UserInfo, subresource: str, request: Object, old: Object
) -> None:
    """Raise StatusError 403 unless the user may approve or sign a certificate request."""
    verb = "approve" if subresource == "approval" else "sign"
    if verb == "sign" and (request.get("status") or {}) == (old.get("status") or {}):
        return
    group, signer = "certificates.k8s.io", str(dig(request, "spec", "signerName"))
    if MASTERS not in user.groups and not any(
        policy.allows(user, Attributes(verb, group, "signers", name=name))
        for name in (signer, f"{signer.partition('/')[0]}/*")
    ):
        why = f'user not permitted to {verb} requests with signerName "{signer}"'
        raise errors.forbidden("certificatesigningrequests", group, name_of(request), why)


def check_parameters(
    policy: Policy,
    user: UserInfo,
    resource: ResourceType,
    new: Object,
    old: Object | None,
    registry: Registry,
    peek: Lister,
) -> None:
    """Raise StatusError 422 if an admission policy or binding shows what the user may not read."""
    is_binding = resource.kind.endswith("Binding")
    keys = ("paramRef", "policyName") if is_binding else ("paramKind",)
    wanted = dig(new, "spec", keys[0])
    if wanted is None or all(dig(new, "spec", key) == dig(old, "spec", key) for key in keys):
        return
    if is_binding:
        plural = resource.plural.replace("policybindings", "policies")
        policies = registry.get(resource.group, resource.version, plural)
        kind = dig(peek(policies, "", new["spec"]["policyName"]), "spec", "paramKind")
        name, namespace = wanted.get("name") or "", wanted.get("namespace") or ""
        verb = "get" if name else "list"
        why = f'does not have "{verb}" permission on the object referenced by paramRef'
    else:
        kind, verb, name, namespace = wanted, "get", ALL, ALL
        why = (
            'must have "get" permission on all objects of the referenced paramKind '
            f"(kind={kind['kind']}, apiVersion={kind['apiVersion']})"
        )
    group = plural = ALL
    if kind is not None:
        group, _, version = kind["apiVersion"].rpartition("/")
        served = registry.resources(group, version)
        plural = next((each.plural for each in served if each.kind == kind["kind"]), ALL)
    if not policy.allows(user, Attributes(verb, group, plural, name=name, namespace=namespace)):
        found = fe.forbidden(f"spec.{keys[0]}", f'user "{user.name}" {why}')
        raise errors.invalid(resource.kind, resource.group, name_of(new), [found])
