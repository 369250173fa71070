"""Whether a Service can serve a group, according to its objects, and the message.

Source: k8s.io/kube-aggregator pkg/controllers/status/remote.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.kinds.apiregistration.apiservice import AVAILABLE, condition
from podwire.emulator.kube.apimachinery.objects import copy_json, items, sub

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _unavailable(reason: str, message: str) -> Object:
    return {"type": AVAILABLE, "status": "False", "reason": reason, "message": message}


def passed() -> Object:
    """The condition of a group whose server has answered."""
    message = "all checks passed"
    return {"type": AVAILABLE, "status": "True", "reason": "Passed", "message": message}


def failed_discovery(url: str, why: str) -> Object:
    """The condition of a group whose server does not report what it serves."""
    message = f"failing or missing response from {url}: {why}"
    return _unavailable("FailedDiscoveryCheck", message)


def objection(
    reference: Object, port: int, service: Object | None, endpoints: Object | None
) -> Object | None:
    """The condition of a group that no server can serve; None if the server is worth asking.

    ``reference`` is the APIService's ``spec.service``.
    """
    shown = f'service/{reference["name"]} in "{reference["namespace"]}"'
    if service is None:
        return _unavailable("ServiceNotFound", f"{shown} is not present")
    if (service["spec"].get("type") or "ClusterIP") != "ClusterIP":
        return None
    found = next((each for each in items(service, "spec", "ports") if each["port"] == port), None)
    if found is None:
        return _unavailable("ServicePortError", f"{shown} is not listening on port {port}")
    if endpoints is None:
        return _unavailable("EndpointsNotFound", f"cannot find endpoints for {shown}")
    wanted = found.get("name") or ""
    if not any(
        items(subset, "addresses")
        and any((each.get("name") or "") == wanted for each in items(subset, "ports"))
        for subset in items(endpoints, "subsets")
    ):
        message = f'endpoints for {shown} have no addresses with port name "{wanted}"'
        return _unavailable("MissingEndpoints", message)
    return None


def with_condition(obj: Object, new: Object, at: str) -> Object:
    """An APIService with this condition; ``at`` is the time now.  The same object if it has it."""
    had = condition(obj)
    if all(had.get(key) == value for key, value in new.items()):
        return obj
    since = had.get("lastTransitionTime") if had.get("status") == new["status"] else None
    out: Object = copy_json(obj)
    kept = [each for each in items(out, "status", "conditions") if each.get("type") != AVAILABLE]
    sub(out, "status")["conditions"] = [*kept, {**new, "lastTransitionTime": since or at}]
    return out
