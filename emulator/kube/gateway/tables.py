"""Computes the tables of any controller's Gateways, for trace, diagnosis and the map.

``attachment`` derives a table from the specs alone.  That is not enough for an observer, which
does not read Secrets and does not know what another controller supports.  So the tables here also
contain the failures that the controller has written to the status.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.gateway.attachment import attach
from podwire.emulator.kube.gateway.filters import is_redirected
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.emulator.kube.gateway.references import GatewayProblem

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Parent, Table
    from podwire.emulator.kube.gateway.references import Backend, GatewaySnapshot


def tables_of(snapshot: GatewaySnapshot) -> list[Table]:
    """Return the tables of all Gateways."""
    return [table_of(snapshot, gateway) for gateway in snapshot.all(GATEWAYS)]


def table_of(snapshot: GatewaySnapshot, gateway: Object) -> Table:
    """Attach the routes to a Gateway, and add the rejections that only its controller knows."""
    # A user's own definition of the kind may have no schema, so required fields can be missing.
    complete = [spec for spec in items(gateway, "spec", "listeners") if _is_complete(spec)]
    spec = {**(gateway.get("spec") or {}), "listeners": complete}
    table = attach(snapshot, {**gateway, "spec": spec})

    listeners = tuple(_with_reported_certificate(listener, gateway) for listener in table.listeners)
    table = table._replace(listeners=listeners)
    if snapshot.is_built_in(gateway):
        # ``attach`` has made the built-in controller's own decision; its status may be older.
        return table
    return table._replace(parents=tuple(map(_with_reported_rejection, table.parents)))


def backends_of(table: Table) -> list[tuple[Object, Backend]]:
    """Return the backends to which a Gateway's accepted routes send requests, with each route."""
    used: list[tuple[Object, Backend]] = []
    for parent in table.parents:
        if not parent.hostnames:
            continue
        rules = items(parent.route, "spec", "rules")
        for rule, rule_backends in zip(rules, parent.backends, strict=True):
            for index, backend in enumerate(rule_backends):
                if backend.weight and not is_redirected(rule, index):
                    used.append((parent.route, backend))
    return used


def mirror_backends_of(table: Table) -> list[tuple[Object, Backend]]:
    """Return the backends to which a Gateway's accepted routes send copies, with each route."""
    used: list[tuple[Object, Backend]] = []
    for parent in table.parents:
        if not parent.hostnames:
            continue
        for rule_backends, mirrors in zip(parent.backends, parent.mirrors, strict=True):
            for mirror in mirrors:
                index = mirror.place.backend_index
                if mirror.share and (index is None or rule_backends[index].weight):
                    used.append((parent.route, mirror.backend))
    return used


def _is_complete(listener: object) -> bool:
    return bool(dig(listener, "name") and dig(listener, "port") and dig(listener, "protocol"))


def _with_reported_certificate(listener: Listener, gateway: Object) -> Listener:
    """Return a listener with the problem of its certificate, if the Gateway's status has one."""
    statuses = items(gateway, "status", "listeners")
    own_statuses = [status for status in statuses if dig(status, "name") == listener.name]
    problem = _false_condition(own_statuses, "ResolvedRefs")
    if problem is None or problem.reason != "InvalidCertificateRef":
        return listener
    return listener._replace(bad_certificate=problem)


def _with_reported_rejection(parent: Parent) -> Parent:
    """Return a parent without its listeners, if the route's status says that it is rejected."""
    if parent.problem:
        return parent
    statuses = items(parent.route, "status", "parents")
    own_statuses = [status for status in statuses if dig(status, "parentRef") == parent.reference]
    problem = _false_condition(own_statuses, "Accepted")
    if problem is None:
        return parent
    return parent._replace(problem=problem, hostnames={})


def _false_condition(statuses: Iterable[Object], type_: str) -> GatewayProblem | None:
    """Return the reason and message of the first false condition of a type, or None."""
    for status in statuses:
        for condition in items(status, "conditions"):
            if dig(condition, "type") == type_ and dig(condition, "status") == "False":
                message = quoted(condition.get("message") or type_)
                return GatewayProblem(str(condition.get("reason")), message)
    return None
