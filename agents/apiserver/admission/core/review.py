"""Builds AdmissionReviews for webhooks, and parses their responses.

Source: k8s.io/apiserver/pkg/admission/plugin/webhook/{request,errors}.
"""

from __future__ import annotations

import base64
import binascii
import json
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.apiserver.admission.core.request import attributes
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request

if TYPE_CHECKING:
    from podwire.agents.apiserver.admission.core.request import AdmissionRequest
    from podwire.emulator.kube.apimachinery.objects import Object


class InvalidResponseError(Exception):
    """A webhook's answer that cannot be used; counts as a failed call."""


class Response(NamedTuple):
    """``patch`` are operations of RFC 6902."""

    allowed: bool
    result: Object
    patch: list[Object]
    warnings: tuple[str, ...]


def review(request: AdmissionRequest, hook: Object, version: str, uid: str) -> Object:
    """The body for a webhook; ``version`` is the one of the objects."""
    known = [each for each in items(hook, "admissionReviewVersions") if each in ("v1", "v1beta1")]
    if not known:
        text = "webhook does not accept known AdmissionReview versions (v1, v1beta1)"
        raise InvalidResponseError(f"could not create admission objects: {text}")
    body = attributes(request, version, uid)
    body["object"], body["oldObject"] = request.obj, request.old
    return {
        "kind": "AdmissionReview",
        "apiVersion": f"admission.k8s.io/{known[0]}",
        "request": body,
    }


def read_response(data: bytes, sent: Object, *, mutates: bool) -> Response:
    """Read a webhook's answer to a review; InvalidAnswerError."""
    try:
        body: Any = json.loads(data)
    except ValueError as error:
        raise InvalidResponseError(f"failed to call webhook: {error}") from None
    response = body.get("response") if isinstance(body, dict) else None
    if not isinstance(response, dict):
        raise _invalid("webhook response was absent")
    if sent["apiVersion"] == "admission.k8s.io/v1":
        uid = sent["request"]["uid"]
        if response.get("uid") != uid:
            got = str(response.get("uid") or "")
            raise _invalid(f'expected response.uid="{uid}", got "{got}"')
        if (body.get("apiVersion"), body.get("kind")) != (sent["apiVersion"], sent["kind"]):
            raise _invalid(
                "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got "
                f"{body.get('apiVersion') or '/'}, Kind={body.get('kind') or ''}"
            )
        _check_patch(response, mutates=mutates)
    warnings = tuple(str(each) for each in response.get("warnings") or ())
    result = response.get("status") or {}
    patch = _patch(response.get("patch")) if mutates else []
    return Response(bool(response.get("allowed")), dict(result), patch, warnings)


def _invalid(text: str) -> InvalidResponseError:
    return InvalidResponseError(f"received invalid webhook response: {text}")


def _check_patch(response: Object, *, mutates: bool) -> None:
    patch, kind = response.get("patch"), response.get("patchType")
    if not mutates:
        for key, value in (("patch", patch), ("patchType", kind)):
            if value:
                raise _invalid(f"validating webhook may not return response.{key}")
    elif patch and kind is None:
        raise _invalid("webhook returned response.patch but not response.patchType")
    elif kind is not None and not patch:
        raise _invalid("webhook returned response.patchType but not response.patch")
    elif kind not in (None, "JSONPatch"):
        raise InvalidResponseError(f'unsupported patch type "{kind}"')


def _patch(text: Any) -> list[Object]:
    if not text:
        return []
    try:
        found = json.loads(base64.b64decode(text, validate=True))
    except (binascii.Error, TypeError, ValueError) as error:
        raise _invalid(f"response.patch: {error}") from None
    if not isinstance(found, list):
        raise _invalid("response.patch is not a list of operations")
    return found


def denied(name: str, result: Object) -> StatusError:
    """The refusal of a webhook, in its own words."""
    message, reason = str(result.get("message") or ""), str(result.get("reason") or "")
    text = f'admission webhook "{name}" denied the request'
    text += f": {message or reason}" if message or reason else " without explanation"
    code = result.get("code")
    code = code if isinstance(code, int) and code >= 400 else 400
    return StatusError(code, reason, text, result.get("details"))


def no_dry_run(name: str) -> StatusError:
    """The refusal of a dry run that would have side effects."""
    return bad_request(f'admission webhook "{name}" does not support dry run')
