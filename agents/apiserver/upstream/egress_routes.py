"""Decides where a connection of the real API server leads; pure.

The API server's egress selector separates two kinds of traffic, and each follows the rule that the
built-in API server has for it:

- ``cluster``: kubelets, the proxies to nodes, pods and Services, and the webhooks and extension
  servers behind a Service.  It stays in the cluster, except for a Service of type ExternalName.
- ``controlplane``: webhooks with a URL.  The address of a node, pod or Service leads into the
  emulated network, and any other one to the host's network.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.apiserver.proxy import routes
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request
from podwire.emulator.net.addr import is_port, unbracketed

if TYPE_CHECKING:
    from podwire.agents.apiserver.proxy.routes import CoreObjects, Endpoint


class Route(NamedTuple):
    """A real socket, and the endpoint for its tunnel if it is a kubelet that connects further."""

    socket: tuple[str, int]
    tunnel: Endpoint | None = None


# The routes to the control plane's own servers, by the host and port that the API server requests.
OwnRoutes = dict[tuple[str, int], Route]


def parse_connect(request_line: str) -> tuple[str, int]:
    """Return the host and port of ``CONNECT HOST:PORT HTTP/1.1``; raises StatusError 400."""
    match request_line.split(" "):
        case ["CONNECT", target, _]:
            host, _, port = target.rpartition(":")
            if unbracketed(host) and is_port(port):
                return unbracketed(host), int(port)
    raise bad_request(f"expected CONNECT HOST:PORT, got {request_line!r}")


def cluster_route(objects: CoreObjects, host: str, port: int) -> Route:
    """Return the route of ``cluster`` traffic; raises StatusError if there is none."""
    node = routes.node_with(objects, host)
    if node is not None and port == routes.kubelet_port(node):
        return Route(routes.kubelet_address(objects, node["metadata"]["name"]))
    if (service := routes.service_with(objects, host)) is not None:
        return _through_node(objects, routes.service_endpoint(objects, service, str(port)))
    if (name := routes.entry_node(objects, host)) is not None:
        return _through_node(objects, routes.Endpoint(name, host, port))
    if any(dig(each, "spec", "externalName") == host for each in objects.all("services")):
        return Route((host, port))
    raise StatusError(404, "NotFound", f"no node, pod or Service has the address {host}")


def url_route(objects: CoreObjects, host: str, port: int) -> Route:
    """Return the route of ``controlplane`` traffic; raises StatusError if there is none."""
    name = routes.entry_node(objects, host)
    if name is None:
        return Route((host, port))
    return _through_node(objects, routes.Endpoint(name, host, port))


def _through_node(objects: CoreObjects, endpoint: Endpoint) -> Route:
    return Route(routes.kubelet_address(objects, endpoint.node), endpoint)
