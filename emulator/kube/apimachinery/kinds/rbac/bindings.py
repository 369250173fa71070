"""What RoleBindings and ClusterRoleBindings share: they bind subjects to a role."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of, wide
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain, path_segment
from podwire.emulator.kube.apimachinery.objects import items, name_of, sub
from podwire.emulator.kube.apimachinery.resources import Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

GROUP: Final = "rbac.authorization.k8s.io"


def _set_defaults(obj: Object) -> None:
    people = [each for each in items(obj, "subjects") if each.get("kind") in ("User", "Group")]
    for reference in (sub(obj, "roleRef"), *people):
        if not reference.get("apiGroup"):  # Go clients send an empty one
            reference["apiGroup"] = GROUP


def _row(obj: Object, now: float) -> list[Any]:
    role = obj.get("roleRef") or {}
    subjects: dict[str, list[str]] = {"User": [], "Group": [], "ServiceAccount": []}
    for subject in items(obj, "subjects"):
        name = str(subject.get("name", ""))
        if subject.get("kind") == "ServiceAccount":
            name = f"{subject.get('namespace', '')}/{name}"
        subjects.setdefault(str(subject.get("kind", "")), []).append(name)
    return [
        name_of(obj),
        f"{role.get('kind', '')}/{role.get('name', '')}",
        age_of(obj, now),
        ", ".join(subjects["User"]),
        ", ".join(subjects["Group"]),
        ", ".join(subjects["ServiceAccount"]),
    ]


BINDING_PRINTER: Final = Printer(
    (
        NAME,
        Column("Role", "The role that the binding refers to."),
        AGE,
        wide("Users", "Users in the roleBinding"),
        wide("Groups", "Groups in the roleBinding"),
        wide("ServiceAccounts", "ServiceAccounts in the roleBinding"),
    ),
    _row,
)


def _validate(obj: Object, *, is_namespaced: bool) -> list[FieldError]:
    role = obj.get("roleRef") or {}
    group, kind, name = (str(role.get(key) or "") for key in ("apiGroup", "kind", "name"))
    out = fe.one_of("roleRef.apiGroup", group, (GROUP,))
    kinds = ("Role", "ClusterRole") if is_namespaced else ("ClusterRole",)
    out += fe.one_of("roleRef.kind", kind, kinds)
    if name:
        out += fe.checked("roleRef.name", name, path_segment)
    else:
        out.append(fe.required("roleRef.name"))
    for i, subject in enumerate(items(obj, "subjects")):
        out += _validate_subject(subject, f"subjects[{i}]", is_namespaced=is_namespaced)
    return out


def _validate_subject(subject: Object, where: str, *, is_namespaced: bool) -> list[FieldError]:
    kind, name, group = (str(subject.get(key) or "") for key in ("kind", "name", "apiGroup"))
    out = [] if name else [fe.required(f"{where}.name")]
    match kind:
        case "ServiceAccount":
            if name:
                out += fe.checked(f"{where}.name", name, dns1123_subdomain)
            if group:
                out.append(fe.not_supported(f"{where}.apiGroup", group, ("",)))
            if not is_namespaced and not subject.get("namespace"):
                out.append(fe.required(f"{where}.namespace"))
        case "User" | "Group":
            if not name:
                text = f"{kind.lower()} name cannot be empty"
                out.append(fe.invalid(f"{where}.name", name, text))
            out += fe.one_of(f"{where}.apiGroup", group, (GROUP,))
        case _:
            out.append(fe.not_supported(f"{where}.kind", kind, ("ServiceAccount", "User", "Group")))
    return out


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    """Reject a change of ``roleRef``."""
    role = new["roleRef"]
    if role == old.get("roleRef"):
        return []
    fields = (("APIGroup", "apiGroup"), ("Kind", "kind"), ("Name", "name"))
    shown = ", ".join(f"{name}:{quote(str(role.get(key) or ''))}" for name, key in fields)
    return [fe.invalid("roleRef", fe.Text(f"rbac.RoleRef{{{shown}}}"), "cannot change roleRef")]


ROLE_BINDING: Final = Strategy(
    validate_name=path_segment,
    set_defaults=_set_defaults,
    validate=partial(_validate, is_namespaced=True),
    validate_update=_validate_update,
    allow_create_on_update=True,
)
CLUSTER_ROLE_BINDING: Final = ROLE_BINDING._replace(
    validate=partial(_validate, is_namespaced=False)
)
