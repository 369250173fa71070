"""CertificateSigningRequest (pkg/registry/certificates/certificates)."""

from __future__ import annotations

import base64
import binascii
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, name_of, sub
from podwire.emulator.kube.apimachinery.resources import (
    READ_WRITE,
    STATUS,
    ResourceType,
    Strategy,
    Subresource,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


# The shortest time that a certificate may be asked for.
SHORTEST_S: Final = 600
_PEM: Final = b"-----BEGIN CERTIFICATE REQUEST-----"
# What the API server writes of the user who asks.
_OF_USER: Final = ("username", "uid", "groups", "extra")


def _decide(new: Object, old: Object) -> Object:
    """``/approval`` changes the conditions only."""
    out: Object = copy_json(old)
    conditions = copy_json(items(new, "status", "conditions"))
    for each in conditions:
        if at := each.get("lastUpdateTime"):
            each.setdefault("lastTransitionTime", at)
    sub(out, "status")["conditions"] = conditions
    return out


def check_status(new: Object, old: Object, *, is_approval: bool) -> None:
    """Raise StatusError 422 if a write revises an outcome, or decides outside ``/approval``."""
    found, types = [], set()
    for kind in ("Approved", "Denied", "Failed"):
        now, had = (
            [each for each in items(obj, "status", "conditions") if each.get("type") == kind]
            for obj in (new, old)
        )
        if now:
            types.add(kind)
        if len(now) < len(had):
            change = "remove"
        elif is_approval or kind == "Failed" or now == had:
            continue
        else:
            change = "add" if len(now) > len(had) else "modify"
        why = f'updates may not {change} a condition of type "{kind}"'
        found.append(fe.forbidden("status.conditions", why))
    if is_approval and {"Approved", "Denied"} <= types:
        why = "Approved and Denied conditions are mutually exclusive"
        found.append(fe.invalid("status.conditions[1].type", "Denied", why))
    if dig(old, "status", "certificate") not in (None, "", dig(new, "status", "certificate")):
        why = "updates may not modify existing certificate content"
        found.append(fe.forbidden("status.certificate", why))
    if found:
        raise errors.invalid(KIND.kind, KIND.group, name_of(old), found)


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
    try:
        request = base64.b64decode(spec.get("request") or "")
    except binascii.Error, ValueError:
        request = b""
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
    found: list[str] = [kind for kind in ("Approved", "Denied", "Failed") if kind in kinds]
    if dig(obj, "status", "certificate"):
        found.append("Issued")
    return ",".join(found) or "Pending"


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
    subresources=(Subresource("approval", READ_WRITE, store=_decide), STATUS),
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
    strategy=Strategy(validate=_validate, prepare_for_update=_keep_spec, note_user=_note_user),
)
