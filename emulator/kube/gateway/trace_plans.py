"""Chooses the requests that test a Gateway, a route or a URL."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote, urlencode

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.counterfactuals import named
from podwire.emulator.kube.gateway.attachment import ANY_HOST, covers
from podwire.emulator.kube.gateway.entrances import entrances_of, outer_port, published
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.emulator.kube.gateway.matching import (
    Match,
    Request,
    match_request,
)
from podwire.emulator.kube.gateway.reasons import (
    MAX_LISTED,
    NO_RULE,
    UNCLAIMED,
    about,
    parents_of,
    why_closed,
    why_rejected,
)
from podwire.emulator.kube.gateway.tables import table_of, tables_of
from podwire.emulator.kube.gateway.tracing import closest_gateway, names_host, why_unserved

if TYPE_CHECKING:
    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.references import GatewaySnapshot


class Plan(NamedTuple):
    """The requests, by scheme, to send to the addresses; none if the reason is known already.

    A request's ``host`` is "" if any will do.
    """

    addresses: tuple[str, ...] = ()
    requests: tuple[tuple[str, Request], ...] = ()
    reason: Reason | None = None
    note: str = ""


def _plan(snapshot: GatewaySnapshot, table: Table, port: int) -> tuple[Plan, dict[int, Listener]]:
    """Return a Gateway's addresses, and its listeners at a port, or all, by their indexes."""
    gateway = table.gateway
    outer = [outer_port(snapshot, table, each) for each in table.listeners]
    own = {at: each for at, each in enumerate(table.listeners) if port in (0, outer[at])}
    reason = why_closed(snapshot, table, own.values())
    if reason is None and not own:
        text = f"has no listener on port {port}, only on {listed(outer, MAX_LISTED)}"
        reason = about(NO_RULE, "Gateway", gateway, text, "Use such a port, or add a listener")
    inner = (
        ip for each in entrances_of(snapshot, gateway) for ip in items(each, "spec", "clusterIPs")
    )
    addresses = published(gateway) or [each for each in inner if each != "None"]
    if reason is None and not addresses:
        controller = dig(snapshot.class_of(gateway), "spec", "controllerName")
        text = f"has no address: its controller {controller} has published none"
        reason = about(UNCLAIMED, "Gateway", gateway, text, "Check that the controller runs")
    return (Plan(reason=reason), {}) if reason else (Plan((*addresses,)), own)


def _example(match: Object, port: int, hostname: str) -> Request | None:
    """Return a GET request that meets a match, or None."""
    headers, query = items(match, "headers"), items(match, "queryParams")
    is_literal = all(e.get("type") != "RegularExpression" for e in (*headers, *query))
    is_safe = all((each["name"] + each["value"]).isprintable() for each in headers)
    path = dig(match, "path", "value") or "/"
    if dig(match, "path", "type") == "RegularExpression":
        path = re.split(r"[(\[.*?$\\]", path.removeprefix("^"))[0] or "/"
    target = quote(path, "/%!$&'()*+,;=:@")
    target += f"?{urlencode([(each['name'], each['value']) for each in query])}" if query else ""
    host = "" if hostname == ANY_HOST else hostname.replace("*", "any")
    request = Request(port, host, target, headers=(*((e["name"], e["value"]) for e in headers),))
    return request if is_literal and is_safe and match.get("method", "GET") == "GET" else None


def _with_requests(
    snapshot: GatewaySnapshot, table: Table, port: int, route: Object | None = None
) -> Plan:
    """Return a request for each listener, host name and match of a route, or of all routes."""
    plan, listeners = _plan(snapshot, table, port)
    requests, notes, is_attached = [], [], False
    parents = [each for each in table.parents if route is None or each.route is route]
    for listener, parent in ((e, p) for e in listeners.values() if not e.problem for p in parents):
        outer, name = outer_port(snapshot, table, listener), named("HTTPRoute", parent.route)
        rules = enumerate(items(parent.route, "spec", "rules"))
        matches = [(at, each) for at, rule in rules for each in items(rule, "matches") or [{}]]
        for host in parent.hostnames.get(listener.name, ()):
            is_attached = True
            for number, match in matches:
                request = _example(match, listener.port, host)
                found = request and match_request(table, request)
                if request is None or not isinstance(found, Match):
                    notes.append(f"trace has no GET request for rules[{number}] of {name}")
                    continue
                requests.append((listener.protocol.lower(), request._replace(port=outer)))
                if found.route is not parent.route:
                    other = named("HTTPRoute", found.route)
                    notes.append(f"{other} takes precedence over rules[{number}] of {name}")
    rejections = [*filter(None, (why_rejected(table, each) for each in parents))]
    if requests or plan.reason:
        notes += (each.cause for each in rejections if requests and route is None)
        note = "; ".join([*dict.fromkeys(notes)][:MAX_LISTED])
        return plan._replace(requests=(*dict.fromkeys(requests),), note=note)
    if is_attached and notes:
        raise UsageError(f"TO: {notes[0]}; trace a URL, or a backend's Service")
    text = f"has no {named('HTTPRoute', route) if route else 'HTTPRoute'}"
    text += f" on port {port}" if port else ""
    empty = about(NO_RULE, "Gateway", table.gateway, text, "Name it in the parentRefs of a route")
    return Plan(reason=next(iter(rejections), empty))


def plan_object(snapshot: GatewaySnapshot, kind: str, obj: Object, port: int) -> Plan:
    """Plan the trace of a Gateway or an HTTPRoute; ``port`` is 0 for all listeners."""
    if kind == GATEWAYS.kind:
        return _with_requests(snapshot, table_of(snapshot, obj), port)
    plans = [
        _with_requests(snapshot, table, port, obj) if table and not reason else Plan(reason=reason)
        for table, reason in parents_of(snapshot, obj)
    ]
    if not plans and items(obj, "spec", "parentRefs"):
        raise UsageError(f"TO: trace follows only Gateways, and {named(kind, obj)} names none")
    if not plans:
        return Plan(reason=about(UNCLAIMED, kind, obj, "has no parentRefs", "Name a Gateway"))
    # The listeners of one Gateway have one plan.
    first, *others = sorted(plans, key=lambda each: each.reason is not None)
    notes = (
        each.reason.cause if each.reason else f"the parent at {each.addresses[0]} was not tried"
        for each in others
        if each != first
    )
    return first._replace(note="; ".join(filter(None, dict.fromkeys((first.note, *notes)))))


def plan_url(snapshot: GatewaySnapshot, request: Request) -> Plan | None:
    """Plan the trace of a URL; None if no listener or route names its host."""
    request = request._replace(host=(host := request.host.removesuffix(".")))
    tables = [
        table
        for table in tables_of(snapshot)
        if any(e.hostname != ANY_HOST and covers(e.hostname, host) for e in table.listeners)
        or any(each.hostnames and names_host(each.route, host) for each in table.parents)
    ]
    if not tables:
        reason = why_unserved(snapshot, request)
        return reason and Plan(reason=reason)
    table, found = closest_gateway(tables, request)
    reason = why_closed(snapshot, table, filter(None, [found.listener]))
    return Plan(reason=reason) if reason else _plan(snapshot, table, request.port)[0]
