"""CertificateSigningRequest (pkg/registry/certificates/certificates)."""

from __future__ import annotations

import base64
import binascii
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.kinds.statuses import CONDITION_STATES
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, name_of, sub
from podwire.emulator.kube.apimachinery.resources import (
    READ_WRITE,
    STATUS,
    ResourceType,
    Strategy,
    Subresource,
)
from podwire.emulator.kube.apimachinery.times import rfc3339

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


# The shortest time that a certificate may be asked for.
SHORTEST_S: Final = 600
_PEM: Final = b"-----BEGIN CERTIFICATE REQUEST-----"
_CERTIFICATE_PEM: Final = b"-----BEGIN CERTIFICATE-----"
_DECISIONS: Final = ("Approved", "Denied")
_OUTCOMES: Final = (*_DECISIONS, "Failed")
# What the API server writes of the user who asks.
_OF_USER: Final = ("username", "uid", "groups", "extra")


def _conditions(obj: Object, kind: str) -> list[Object]:
    return [each for each in items(obj, "status", "conditions") if each.get("type") == kind]


def _decide(new: Object, old: Object) -> Object:
    """``/approval`` changes the metadata and the conditions."""
    status = {**old.get("status", {}), "conditions": copy_json(items(new, "status", "conditions"))}
    if not status["conditions"]:
        del status["conditions"]
    return _checked({**new, "spec": old["spec"], "status": status}, old, [])


def _store_status(new: Object, old: Object) -> Object:
    """``/status`` changes everything but the spec and the decision."""
    out = {**new, "spec": old["spec"], "status": copy_json(new.get("status", {}))}
    found = []
    for kind in _DECISIONS:
        written, had = _conditions(out, kind), _conditions(old, kind)
        if len(written) > len(had):
            why = f'updates may not add a condition of type "{kind}"'
            found.append(fe.forbidden("status.conditions", why))
        elif len(written) == len(had):
            for condition, stored in zip(written, had, strict=True):
                condition.clear()
                condition.update(stored)
    certificate, had_certificate = (dig(obj, "status", "certificate") for obj in (out, old))
    if had_certificate and certificate != had_certificate:
        why = "updates may not modify existing certificate content"
        found.append(fe.forbidden("status.certificate", why))
    elif certificate and not had_certificate and _CERTIFICATE_PEM not in _decoded(certificate):
        why = "must contain at least one PEM block"
        found.append(fe.invalid("status.certificate", "<certificate data>", why))
    return _checked(out, old, found)


def _checked(new: Object, old: Object, found: list[FieldError]) -> Object:
    """Return ``new``; raise StatusError 422 for ``found``, or if it revokes an outcome."""
    removed = (
        kind for kind in _OUTCOMES if len(_conditions(new, kind)) < len(_conditions(old, kind))
    )
    found = found + [
        fe.forbidden("status.conditions", f'updates may not remove a condition of type "{kind}"')
        for kind in removed
    ]
    if found:
        found += _validate_conditions(new, old)
        raise errors.invalid(KIND.kind, KIND.group, name_of(old), found)
    return new


def _set_condition_times(new: Object, old: Object, now: float) -> None:
    stored = items(old, "status", "conditions")
    since = {
        (each.get("type"), each.get("status")): each.get("lastTransitionTime") for each in stored
    }
    for each in items(new, "status", "conditions"):
        each.setdefault("lastUpdateTime", rfc3339(now))
        unchanged = since.get((each.get("type"), each.get("status")))
        each.setdefault("lastTransitionTime", unchanged or rfc3339(now))


def _validate_conditions(new: Object, _: Object) -> list[FieldError]:
    out: list[FieldError] = []
    seen: set[str] = set()
    for i, condition in enumerate(items(new, "status", "conditions")):
        where, kind = f"status.conditions[{i}]", condition.get("type", "")
        if not kind:
            out.append(fe.required(f"{where}.type"))
        states = ("True",) if kind in _OUTCOMES else CONDITION_STATES
        out += fe.required_one_of(f"{where}.status", condition.get("status"), states)
        if kind in seen:
            out.append(fe.duplicate(f"{where}.type", kind))
        elif kind in _DECISIONS and not seen.isdisjoint(_DECISIONS):
            why = "Approved and Denied conditions are mutually exclusive"
            out.append(fe.invalid("status.conditions", kind, why))
        seen.add(kind)
    return out


def _decoded(text: str) -> bytes:
    try:
        return base64.b64decode(text)
    except binascii.Error, ValueError:
        return b""


def _note_user(obj: Object, user: Object) -> None:
    spec = sub(obj, "spec")
    for field in _OF_USER:
        spec.pop(field, None)
        if user.get(field):
            spec[field] = user[field]


def _keep_spec(new: Object, old: Object) -> None:
    new["spec"] = copy_json(old.get("spec") or {})


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = []
    request = _decoded(spec.get("request") or "")
    if _PEM not in request:
        text = "PEM block type must be CERTIFICATE REQUEST"
        shown = ", ".join(f"{byte:#x}" for byte in request)
        out.append(
            fe.invalid(
                "spec.request", fe.Text(f"[]byte{{{shown}}}" if shown else "[]byte(nil)"), text
            )
        )
    seconds = spec.get("expirationSeconds")
    if seconds is not None and seconds < SHORTEST_S:
        text = f"may not specify a duration less than {SHORTEST_S} seconds (10 minutes)"
        out.append(fe.invalid("spec.expirationSeconds", seconds, text))
    if not spec.get("usages"):
        out.append(fe.required("spec.usages", "usages must be provided"))
    if not spec.get("signerName"):
        out.append(fe.required("spec.signerName"))
    return out


def _condition(obj: Object) -> str:
    """``Approved,Issued`` as kubectl shows it."""
    kinds = [str(each.get("type")) for each in items(obj, "status", "conditions")]
    found = [next((kind for kind in ("Denied", "Approved") if kind in kinds), "Pending")]
    if "Failed" in kinds:
        found.append("Failed")
    if dig(obj, "status", "certificate"):
        found.append("Issued")
    return ",".join(found)


def _row(obj: Object, now: float) -> list[Any]:
    spec = obj.get("spec") or {}
    seconds = spec.get("expirationSeconds")
    return [
        name_of(obj),
        age_of(obj, now),
        spec.get("signerName") or "<none>",
        spec.get("username") or "",
        f"{seconds}s" if seconds else "<none>",
        _condition(obj),
    ]


KIND: Final = ResourceType(
    group="certificates.k8s.io",
    version="v1",
    kind="CertificateSigningRequest",
    plural="certificatesigningrequests",
    namespaced=False,
    short_names=("csr",),
    subresources=(
        Subresource("approval", READ_WRITE, store=_decide),
        STATUS._replace(store=_store_status),
    ),
    schema="certificates.v1.CertificateSigningRequest",
    printer=Printer(
        (
            NAME,
            AGE,
            Column("SignerName", "signerName indicates the requested signer."),
            Column("Requestor", "The user who created the request."),
            Column("RequestedDuration", "The requested validity period of the certificate."),
            Column("Condition", "The status of the request."),
        ),
        _row,
    ),
    strategy=Strategy(
        validate=_validate,
        prepare_for_update=_keep_spec,
        note_user=_note_user,
        unowned={
            "": ("spec",),
            "status": ("status", "conditions"),
            "approval": ("status", "certificate"),
        },
        prepare_status=_set_condition_times,
        validate_status=_validate_conditions,
        selectable_fields=lambda obj: {"spec.signerName": dig(obj, "spec", "signerName")},
    ),
)
