"""The status of the built-in controller's Gateways and routes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.gateway.core.classes import condition, stamped, update_status
from podwire.agents.controllers.gateway.core.proxies import proxy_name
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.kube.gateway.attachment import ROUTE_KIND
from podwire.emulator.kube.gateway.kinds import CONTROLLER_NAME, GATEWAYS, PROXY_NAMESPACE, ROUTES
from podwire.emulator.kube.gateway.references import GatewayProblem

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.controllers.shared.core.actions import Patch
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Parent, Table
    from podwire.emulator.kube.gateway.references import GatewaySnapshot


def plan_gateway(
    snapshot: GatewaySnapshot, table: Table, deployment: Object | None, failure: str, now: float
) -> list[Patch]:
    """Update a Gateway's status; ``failure`` is why its proxy's objects could not be written."""
    gateway, name = table.gateway, proxy_name(table.gateway)
    service = snapshot.get(SERVICES, PROXY_NAMESPACE, name)
    assigned = items(service, "status", "loadBalancer", "ingress")
    addresses = [{"type": "IPAddress", "value": each["ip"]} for each in assigned if "ip" in each]
    accepted = condition("Accepted", table.problem)
    if not table.problem and (rejected := [each.name for each in table.listeners if each.rejected]):
        problem = GatewayProblem(
            "ListenersNotValid", f"listeners not accepted: {', '.join(rejected)}"
        )
        has_others = len(rejected) < len(table.listeners)
        accepted = condition("Accepted", problem) | {"status": str(has_others)}
    where = f"{PROXY_NAMESPACE}/{name}"
    waiting = None
    if table.problem or all(each.problem for each in table.listeners):
        waiting = GatewayProblem("Invalid", "the Gateway has no listener that can serve requests")
    elif failure:
        waiting = GatewayProblem("NoResources", failure)
    elif not dig(deployment, "status", "availableReplicas"):
        waiting = GatewayProblem("Pending", f"the Deployment {where} has no available pod")
    elif not addresses:
        waiting = GatewayProblem(
            "AddressNotAssigned", f"the Service {where} has no external address"
        )
    programmed = condition("Programmed", waiting)
    status = {
        "addresses": addresses,
        "conditions": stamped(gateway, gateway.get("status"), now, accepted, programmed),
        "listeners": [_listener(table, each, waiting, now) for each in table.listeners],
    }
    return update_status(GATEWAYS, gateway, status)


def _listener(
    table: Table, listener: Listener, waiting: GatewayProblem | None, now: float
) -> Object:
    if problem := table.problem or listener.problem:
        waiting = GatewayProblem("Invalid", problem.message)
    elif waiting:
        waiting = GatewayProblem("Pending", waiting.message)
    conflicted = condition("Conflicted", GatewayProblem("NoConflicts", ""))
    if listener.rejected and listener.rejected.reason == "ProtocolConflict":
        conflicted = condition("Conflicted", listener.rejected) | {"status": "True"}
    conditions = (
        condition("Accepted", listener.rejected),
        condition("Programmed", waiting),
        condition("ResolvedRefs", listener.bad_certificate or listener.bad_kinds),
        conflicted,
    )
    before = items(table.gateway, "status", "listeners")
    old = next((each for each in before if dig(each, "name") == listener.name), None)
    routes = {key_of(each.route) for each in table.parents if listener.name in each.hostnames}
    return {
        "name": listener.name,
        "supportedKinds": [ROUTE_KIND] if listener.admits_http_routes else [],
        "attachedRoutes": len(routes),
        "conditions": stamped(table.gateway, old, now, *conditions),
    }


def plan_routes(snapshot: GatewaySnapshot, tables: Iterable[Table], now: float) -> Iterator[Patch]:
    """Update this controller's entries in each route's status, and keep those of others."""
    parents: dict[str, list[Parent]] = {}
    for table in tables:
        for parent in table.parents:
            parents.setdefault(key_of(parent.route), []).append(parent)
    for route in snapshot.all(ROUTES):
        wanted = parents.get(key_of(route), [])
        entries = []
        # Entries keep their order, or two controllers would rearrange them for ever.
        for old in items(route, "status", "parents"):
            if dig(old, "controllerName") != CONTROLLER_NAME:
                entries.append(old)
            elif same := [each for each in wanted if each.reference == old.get("parentRef")]:
                wanted.remove(same[0])
                entries.append(_parent(same[0], old, now))
        entries += [_parent(each, None, now) for each in wanted]
        if entries != items(route, "status", "parents"):
            yield from update_status(ROUTES, route, {"parents": entries})


def _parent(parent: Parent, old: Object | None, now: float) -> Object:
    conditions = condition("Accepted", parent.problem), condition("ResolvedRefs", parent.unresolved)
    return {
        "parentRef": parent.reference,
        "controllerName": CONTROLLER_NAME,
        "conditions": stamped(parent.route, old, now, *conditions),
    }
