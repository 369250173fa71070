"""The responses of agnhost's webhooks, with which Kubernetes tests admission and conversion.

Each rule takes an AdmissionRequest and returns the AdmissionResponse without its UID.
"""

from __future__ import annotations

import base64
import json
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

    Rule = Callable[[Object], Object]

MARK: Final = "webhook-e2e-test"
ALLOWED: Final[Mapping[str, bool]] = {"allowed": True}


class ConversionError(Exception):
    """An object that the example cannot convert."""


def _denied(message: str) -> Object:
    return {"allowed": False, "status": {"metadata": {}, "message": message}}


def _patched(*operations: Object) -> Object:
    patch = base64.b64encode(json.dumps(operations).encode()).decode()
    return {"allowed": True, "patchType": "JSONPatch", "patch": patch}


def _add(path: str, value: Any) -> Object:
    return {"op": "add", "path": path, "value": value}


def _object(request: Object) -> Object:
    found: Object | None = request.get(
        "oldObject" if request["operation"] == "DELETE" else "object"
    )
    return found or {}


def _labels(obj: Object) -> Object:
    return (obj.get("metadata") or {}).get("labels") or {}


def allow(request: Object) -> Object:
    """Whatever it is."""
    message = "this webhook allows all requests"
    return {"allowed": True, "status": {"metadata": {}, "message": message}}


def deny(request: Object) -> Object:
    """Whatever it is."""
    return _denied("this webhook denies all requests")


def add_label(request: Object) -> Object:
    """``added-label: yes``."""
    labels = _labels(_object(request))
    if labels.get("added-label") == "yes":
        return dict(ALLOWED)
    if not labels:
        return _patched(_add("/metadata/labels", {"added-label": "yes"}))
    return _patched(_add("/metadata/labels/added-label", "yes"))


def check_pod(request: Object) -> Object:
    """Pods may not have a certain label or container."""
    pod = _object(request)
    problems = []
    if _labels(pod).get(MARK) == "webhook-disallow":
        problems.append("the pod contains unwanted label;")
    problems += [
        "the pod contains unwanted container name;"
        for container in (pod.get("spec") or {}).get("containers") or ()
        if "webhook-disallow" in container["name"]
    ]
    return _denied(" ".join(problems)) if problems else dict(ALLOWED)


def waits_for_ever(request: Object) -> bool:
    """Whether ``/pods`` never answers, so that a webhook's timeout is tested."""
    return _labels(_object(request)).get(MARK) == "wait-forever"


def check_attaching(request: Object) -> Object:
    """One pod's first container takes no standard input."""
    options = _object(request)
    if (
        request.get("name") == "to-be-attached-pod"
        and options.get("stdin")
        and options.get("container") == "container1"
    ):
        return _denied("attaching to pod 'to-be-attached-pod' is not allowed")
    return dict(ALLOWED)


def add_init_container(request: Object) -> Object:
    """To the pod ``webhook-to-be-mutated``."""
    pod, name = _object(request), "webhook-added-init-container"
    present = (pod.get("spec") or {}).get("initContainers") or ()
    if (pod.get("metadata") or {}).get("name") != "webhook-to-be-mutated" or any(
        each["name"] == name for each in present
    ):
        return dict(ALLOWED)
    container = {"image": "webhook-added-image", "name": name, "resources": {}}
    return _patched(_add("/spec/initContainers", [container]))


def add_sidecar(image: str) -> Rule:
    """To every pod."""

    def rule(request: Object) -> Object:
        if not image:
            status = {"status": "Failure", "code": 500}
            message = "No image specified by the sidecar-image parameter"
            return {"allowed": False, "status": {"metadata": {}, "message": message, **status}}
        present = (_object(request).get("spec") or {}).get("containers") or ()
        if any(each["name"] == "webhook-added-sidecar" for each in present):
            return dict(ALLOWED)
        container = {"image": image, "name": "webhook-added-sidecar", "resources": {}}
        return _patched(_add("/spec/containers/-", container))

    return rule


def check_data(kind: str, unwanted: str) -> Rule:
    """Objects with certain data may not be written or deleted."""

    def rule(request: Object) -> Object:
        value = (_object(request).get("data") or {}).get(MARK)
        reason = ""
        if value == "webhook-disallow" and request["operation"] in ("CREATE", "UPDATE"):
            reason = f"the {kind} contains unwanted {unwanted}"
        if value == "webhook-nondeletable" and request["operation"] == "DELETE":
            reason = f"the {kind} cannot be deleted because it contains unwanted key and value"
        if not reason:
            return dict(ALLOWED)
        return {"allowed": False, "status": {"metadata": {}, "reason": reason}}

    return rule


def add_stage(request: Object) -> Object:
    """A second webhook sees what the first one has added."""
    data = _object(request).get("data") or {}
    for before, after in (
        ("mutation-stage-1", "mutation-stage-2"),
        ("mutation-start", "mutation-stage-1"),
    ):
        if data.get(before) == "yes":
            return _patched(_add(f"/data/{after}", "yes"))
    return dict(ALLOWED)


def check_definition(request: Object) -> Object:
    """CustomResourceDefinitions may not have a certain label."""
    if _labels(_object(request)).get(MARK) == "webhook-disallow":
        return _denied("the crd contains unwanted label")
    return dict(ALLOWED)


def rules(sidecar_image: str) -> dict[str, Rule]:
    """The rule of each path."""
    return {
        "/always-allow-delay-5s": allow,
        "/always-deny": deny,
        "/add-label": add_label,
        "/pods": check_pod,
        "/pods/attach": check_attaching,
        "/mutating-pods": add_init_container,
        "/mutating-pods-sidecar": add_sidecar(sidecar_image),
        "/configmaps": check_data("configmap", "key and value"),
        "/mutating-configmaps": add_stage,
        "/custom-resource": check_data("custom resource", "data"),
        "/mutating-custom-resource": add_stage,
        "/crd": check_definition,
    }


def convert(request: Object) -> Object:
    """The ConversionResponse of a ConversionRequest, without its UID."""
    version = request["desiredAPIVersion"]
    try:
        converted = [_converted(each, version) for each in request.get("objects") or ()]
    except ConversionError as error:
        return {"result": {"metadata": {}, "status": "Failure", "message": str(error)}}
    return {"convertedObjects": converted, "result": {"metadata": {}, "status": "Success"}}


def _converted(obj: Object, version: str) -> Object:
    """``hostPort`` of v1 is ``host`` and ``port`` in v2."""
    before = obj.get("apiVersion")
    out = {**obj, "apiVersion": version}
    if version == before:
        text = f"conversion from a version to itself should not call the webhook: {version}"
        raise ConversionError(text)
    match before, version:
        case "stable.example.com/v1", "stable.example.com/v2":
            if "hostPort" in out:
                parts = str(out.pop("hostPort")).split(":")
                if len(parts) != 2:
                    raise ConversionError(f"invalid hostPort value `{':'.join(parts)}`")
                out["host"], out["port"] = parts
        case "stable.example.com/v2", "stable.example.com/v1":
            if "host" in out or "port" in out:
                out["hostPort"] = f"{out.pop('host', '')}:{out.pop('port', '')}"
        case _:
            known = before in ("stable.example.com/v1", "stable.example.com/v2")
            raise ConversionError(f'unexpected conversion version "{version if known else before}"')
    return out
