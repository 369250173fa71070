"""Attaches routes to the Gateways of any controller, for trace, diagnosis and the map."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.gateway.attachment import attach
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.emulator.kube.gateway.references import GatewayProblem

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Parent, Table
    from podwire.emulator.kube.gateway.references import Backend, GatewaySnapshot


def _reported(statuses: Iterable[Object], kind: str) -> GatewayProblem | None:
    for each in (each for status in statuses for each in items(status, "conditions")):
        if (dig(each, "type"), dig(each, "status")) == (kind, "False"):
            return GatewayProblem(
                str(each.get("reason")), quoted(each.get("message") or each["type"])
            )
    return None


def table_of(snapshot: GatewaySnapshot, gateway: Object) -> Table:
    """Attach the routes to a Gateway, and add the rejections that only its controller knows."""
    # A user's own definition may have no schema.
    own = items(gateway, "spec", "listeners")
    valid = [each for each in own if all(dig(each, key) for key in ("name", "port", "protocol"))]
    spec = {**(gateway.get("spec") or {}), "listeners": valid}
    table = attach(snapshot, {**gateway, "spec": spec})

    def checked(listener: Listener) -> Listener:
        own = (e for e in items(gateway, "status", "listeners") if dig(e, "name") == listener.name)
        problem = _reported(own, "ResolvedRefs")
        is_fatal = problem is not None and problem.reason == "InvalidCertificateRef"
        return listener._replace(bad_certificate=problem) if is_fatal else listener

    def accepted(parent: Parent) -> Parent:
        statuses = items(parent.route, "status", "parents")
        own = (each for each in statuses if dig(each, "parentRef") == parent.reference)
        if parent.problem or snapshot.is_built_in(gateway):
            return parent
        problem = _reported(own, "Accepted")
        return parent._replace(problem=problem, hostnames={}) if problem else parent

    listeners, parents = map(checked, table.listeners), map(accepted, table.parents)
    return table._replace(listeners=(*listeners,), parents=(*parents,))


def tables_of(snapshot: GatewaySnapshot) -> list[Table]:
    """Return all Gateways with their routes."""
    return [table_of(snapshot, each) for each in snapshot.all(GATEWAYS)]


def backends_of(table: Table) -> list[tuple[Object, Backend]]:
    """Return the backends to which a Gateway's accepted routes send requests, with each route."""
    rules = ((e.route, rule) for e in table.parents if e.hostnames for rule in e.backends)
    return [(route, each) for route, rule in rules for each in rule if each.weight]
