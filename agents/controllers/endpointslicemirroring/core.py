"""The EndpointSlices of an Endpoints object that a user wrote; a reconciler.

kube-proxy and cluster DNS read slices only.  Each subset has a separate slice for each IP family,
which keeps its name while the subset's ports stay.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.controllers.shared.core.actions import (
    Action,
    Create,
    Delete,
    Patch,
    Plan,
    replacing,
)
from podwire.agents.controllers.shared.core.backends import MANAGED_BY, SERVICE_NAME
from podwire.agents.controllers.shared.core.trigger_times import TRIGGER_TIME
from podwire.emulator.kube.apimachinery.names import generate_name
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import (
    annotations_of,
    is_deleting,
    labels_of,
    owner_reference,
)
from podwire.emulator.kube.client.resource import ENDPOINTS, ENDPOINTSLICES
from podwire.emulator.net.addr import format_ip, ip_version, parse_address

if TYPE_CHECKING:
    import random
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

MANAGER: Final = "endpointslicemirroring-controller.k8s.io"
SKIP_MIRROR: Final = "endpointslice.kubernetes.io/skip-mirror"
# Endpoints with this annotation are locks of leader elections of old programs.
LEADER: Final = "control-plane.alpha.kubernetes.io/leader"
# Annotations that describe the Endpoints object only.
_NOT_COPIED: Final = ("kubectl.kubernetes.io/last-applied-configuration", TRIGGER_TIME)
# Addresses of one subset that are mirrored; upstream's --mirroring-max-endpoints-per-subset.
MAX_ADDRESSES: Final = 1000


def plan_mirror(
    endpoints: Object | None,
    service: Mapping[str, Any] | None,
    current: Sequence[Object],
    rng: random.Random,
) -> Plan:
    """Make ``current`` (the slices this controller manages) fit the Endpoints of a Service."""
    left = [piece for piece in current if not is_deleting(piece)]
    actions: list[Action] = []
    if endpoints is not None and is_mirrored(endpoints, service):
        for subset, version in itertools.product(endpoints.get("subsets") or (), (4, 6)):
            wanted = _slice(endpoints, subset, version)
            if not wanted["endpoints"]:
                continue
            same = [piece for piece in left if _shape(piece) == _shape(wanted)]
            if not same:
                prefix = f"{name_of(endpoints)}-"
                wanted["metadata"] |= {"name": generate_name(prefix, rng), "generateName": prefix}
                actions.append(Create(ENDPOINTSLICES, wanted))
                continue
            left.remove(same[0])
            if body := _difference(same[0], wanted):
                name = name_of(same[0])
                actions.append(Patch(ENDPOINTSLICES, namespace_of(endpoints), name, body))
    gone = (Delete.of(ENDPOINTSLICES, piece) for piece in left)
    return Plan((*actions, *gone))


def is_mirrored(endpoints: Mapping[str, Any], service: Mapping[str, Any] | None) -> bool:
    """Whether a user wrote these Endpoints for a Service, which then has no selector."""
    return (
        service is not None
        and not service["spec"].get("selector")
        and not is_deleting(endpoints)
        and labels_of(endpoints).get(SKIP_MIRROR) != "true"
        and LEADER not in annotations_of(endpoints)
    )


def _slice(endpoints: Object, subset: Mapping[str, Any], version: int) -> Object:
    """The slice of a subset's addresses of one IP version, without a name."""
    found = [
        _endpoint(address, ready=ready)
        for field, ready in (("addresses", True), ("notReadyAddresses", False))
        for address in subset.get(field) or ()
        if ip_version(parse_address(address["ip"])) == version
    ]
    annotations = {k: v for k, v in annotations_of(endpoints).items() if k not in _NOT_COPIED}
    meta: Object = {
        "namespace": namespace_of(endpoints),
        "labels": {
            **labels_of(endpoints),
            MANAGED_BY: MANAGER,
            SERVICE_NAME: name_of(endpoints),
        },
        "ownerReferences": [owner_reference(endpoints, ENDPOINTS)],
    }
    return {
        "apiVersion": ENDPOINTSLICES.api_version,
        "kind": ENDPOINTSLICES.kind,
        "metadata": meta | ({"annotations": annotations} if annotations else {}),
        "addressType": f"IPv{version}",
        "endpoints": found[:MAX_ADDRESSES],
        "ports": _ports(subset),
    }


def _endpoint(address: Mapping[str, Any], *, ready: bool) -> Object:
    # Unlike Endpoints, slices require the canonical form.
    ip = format_ip(parse_address(address["ip"]))
    endpoint: Object = {"addresses": [ip], "conditions": {"ready": ready}}
    copied = ("hostname", "nodeName", "targetRef")
    return endpoint | {field: address[field] for field in copied if address.get(field)}


def _shape(piece: Object) -> tuple[object, list[Object]]:
    """Return what all endpoints of a slice have in common."""
    return piece.get("addressType"), _ports(piece)


def _ports(obj: Mapping[str, Any]) -> list[Object]:
    """The ports of a subset or slice, in the form that slices have."""
    found = []
    for port in obj.get("ports") or ():
        document = {
            "name": port.get("name") or "",
            "port": port.get("port"),
            "protocol": port.get("protocol") or "TCP",
        }
        app = port.get("appProtocol")
        found.append(document | ({"appProtocol": app} if app else {}))
    return found


def _difference(piece: Object, wanted: Object) -> Object:
    """A merge patch that gives a slice its endpoints, labels and annotations; {} if it has them."""
    body: Object = {}
    if (piece.get("endpoints") or []) != wanted["endpoints"]:
        body["endpoints"] = wanted["endpoints"]
    meta = {
        field: replacing(old, new)
        for field, old, new in (
            ("labels", labels_of(piece), labels_of(wanted)),
            ("annotations", annotations_of(piece), annotations_of(wanted)),
        )
        if dict(old) != dict(new)
    }
    return body | ({"metadata": meta} if meta else {})
