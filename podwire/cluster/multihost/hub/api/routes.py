"""Decides how the hub serves a request; pure."""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.protocol.negotiate import JSON
from podwire.agents.apiserver.storage.selection import Selection
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.client.batches import BATCH_PATH
from podwire.emulator.kube.client.heartbeats import LEASES_OF_NODES, PROTOCOL

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.resources import Registry

# The stored kinds that a node's programs list and watch.
CACHED: Final = frozenset({
    "configmaps", "daemonsets", "endpoints", "endpointslices", "ingressclasses", "ingresses",
    "namespaces", "networkpolicies", "nodes", "persistentvolumeclaims", "persistentvolumes", "pods",
    "secrets", "serviceaccounts", "servicecidrs", "services",
})  # fmt: skip
_WITHOUT_STREAM: Final = ("", "status", "token", "binding", "eviction", "scale")


class Route(Enum):
    """The ways to serve a request other than from memory."""

    HEARTBEATS = auto()
    # As a call on the hub's connection.
    FORWARD = auto()
    # On a separate connection: streams, upgrades, and kinds that the hub does not know.
    DIRECT = auto()


def is_watch(query: Mapping[str, str]) -> bool:
    return query.get("watch") in ("true", "1")


def route(
    registry: Registry, method: str, path: str, query: Mapping[str, str], headers: Mapping[str, str]
) -> Route | Selection:
    """Return the selection of a list or watch that the hub serves from memory, or else a route."""
    if upgrade := headers.get("Upgrade"):
        node = path.removeprefix(LEASES_OF_NODES)
        is_plain = not any(name.lower().startswith("impersonate-") for name in headers)
        is_lease = method == "GET" and node and "/" not in node
        return Route.HEARTBEATS if upgrade == PROTOCOL and is_lease and is_plain else Route.DIRECT
    match [part for part in path.split("/") if part]:
        case ["api", version, *rest]:
            group = ""
        case ["apis", group, version, *rest]:
            pass
        case _:
            return Route.FORWARD if path == BATCH_PATH else Route.DIRECT
    namespace = ""
    if len(rest) > 2 and rest[0] == "namespaces":
        namespace, rest = rest[1], rest[2:]
    plural, name, subresource = (*rest, "", "", "")[:3]
    resource = registry.find(group, version, plural)
    if resource is None or resource.strategy.is_measured or subresource not in _WITHOUT_STREAM:
        return Route.DIRECT
    otherwise = Route.DIRECT if is_watch(query) else Route.FORWARD
    if method != "GET" or name or plural not in CACHED or (namespace and not resource.namespaced):
        return otherwise
    if headers.get("Accept", JSON) not in (JSON, "*/*") or "resourceVersionMatch" in query:
        return otherwise
    try:
        return Selection.parse(resource, namespace, "", query)
    except StatusError:
        return Route.FORWARD  # the server reports it, after authorization
