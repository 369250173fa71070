"""Decides how the hub serves a request; pure."""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.protocol.negotiate import JSON
from podwire.agents.apiserver.storage.selection import Selection
from podwire.emulator.kube.apimachinery.options import ListOptions
from podwire.emulator.kube.apimachinery.query import decode
from podwire.emulator.kube.apimachinery.routes import route_of
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.client.batches import BATCH_PATH
from podwire.emulator.kube.client.heartbeats import LEASES_OF_NODES, PROTOCOL

if TYPE_CHECKING:
    from collections.abc import Mapping

    from multidict import MultiMapping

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


def route(
    registry: Registry, method: str, path: str, query: MultiMapping[str], headers: Mapping[str, str]
) -> Route | Selection:
    """Return the selection of a list or watch that the hub serves from memory, or else a route."""
    if upgrade := headers.get("Upgrade"):
        node = path.removeprefix(LEASES_OF_NODES)
        is_plain = not any(name.lower().startswith("impersonate-") for name in headers)
        is_lease = method == "GET" and node and "/" not in node
        return Route.HEARTBEATS if upgrade == PROTOCOL and is_lease and is_plain else Route.DIRECT
    if (target := route_of(method, path, query)) is None:
        return Route.FORWARD if path == BATCH_PATH else Route.DIRECT
    namespace, plural, subresource = target.namespace, target.resource, target.subresource
    resource = registry.find(target.group, target.version, plural)
    if resource is None or resource.strategy.is_measured or subresource not in _WITHOUT_STREAM:
        return Route.DIRECT
    otherwise = Route.DIRECT if target.verb == "watch" else Route.FORWARD
    if (
        method != "GET"
        or target.name
        or plural not in CACHED
        or (namespace and not resource.namespaced)
    ):
        return otherwise
    if headers.get("Accept", JSON) not in (JSON, "*/*"):
        return otherwise
    try:
        options = decode(ListOptions, query).validated()
        # The copy has no history of its own, and the paths under ``/watch/`` have no option for it.
        if options.resource_version_match or options.watch != (target.verb == "watch"):
            return otherwise
        if options.is_exact and not options.watch:
            return otherwise
        return Selection.parse(resource, namespace, "", options)
    except StatusError:
        return Route.FORWARD  # the server reports it, after authorization
