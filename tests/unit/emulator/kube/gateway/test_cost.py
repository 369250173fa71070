"""The work for one request or one new route does not grow with the number of routes."""

from __future__ import annotations

import cProfile
import pstats
from typing import TYPE_CHECKING

import pytest

from podwire.agents.controllers.gateway.core import status
from podwire.emulator.kube.gateway import attachment
from podwire.emulator.kube.gateway.matching import Match, Matcher, Request
from tests.support.gateway_snapshots import (
    attached,
    service,
    snapshot_of,
    with_metadata,
    with_status,
)
from tests.support.gateways import Object, gateway, listener, regex, route, rule

if TYPE_CHECKING:
    from collections.abc import Callable

EDGE = gateway("edge", listener("http"))
# For the number of a route: its hostname and its rule.  Route 1 serves ``REQUEST``.
SHAPES: dict[str, Callable[[int], tuple[str, Object]]] = {
    "hosts": lambda n: (f"www.h{n}.test", rule("web", "/p1")),
    "wildcards": lambda n: (f"*.h{n}.test", rule("web", "/p1")),
    "prefixes": lambda n: ("", rule("web", f"/p{n}")),
    "exact paths": lambda n: ("", rule("web", f"=/p{n}/x")),
    "header values": lambda n: ("", rule("web", "/p1", headers={"h1": str(n)})),
    "header names": lambda n: ("", rule("web", "/p1", headers={f"h{n}": "1"})),
    "parameters": lambda n: ("", rule("web", "/p1", queryParams={"q": str(n)})),
    "path expressions": lambda n: ("", {"matches": [{"path": regex(f"/p{n}/[a-z]+")}]}),
    "header expressions": lambda n: ("", {"matches": [{"headers": [regex(f"{n}.*", name="h1")]}]}),
    "duplicates": lambda n: ("", rule("web", "/p1")),
}
REQUEST = Request(80, "www.h1.test", "/p1/x?q=1", headers=(("H1", "1"),))


def calls_to_match(matcher: Matcher, request: Request) -> int:
    matcher.match(request)
    with cProfile.Profile() as profile:
        matcher.match(request)
    return int(pstats.Stats(profile).total_calls)


@pytest.mark.parametrize("shape", SHAPES)
def test_a_request_takes_as_many_calls_with_many_routes_as_with_few(shape: str) -> None:
    parts = map(SHAPES[shape], range(1, 10))
    routes = [route(f"r{n}", each, host=host) for n, (host, each) in enumerate(parts, 1)]
    few, many = (Matcher(attached(EDGE, *routes[:count])) for count in (1, 9))
    found = many.match(REQUEST)
    assert isinstance(found, Match)
    assert found.route is routes[0]
    for request in (REQUEST, REQUEST._replace(target="/none"), Request(80, "other")):
        assert calls_to_match(many, request) == calls_to_match(few, request)


def test_only_the_ends_of_a_huge_host_and_path_are_looked_up() -> None:
    matcher = Matcher(attached(EDGE, route("r", rule("web", "/a"), host="*.test")))
    short, huge = (Request(80, "a." * count + "test", "/a" * count) for count in (10, 1000))
    assert isinstance(matcher.match(huge), Match)
    # Normalizing the path takes one call for each segment.
    assert calls_to_match(matcher, huge) < calls_to_match(matcher, short) + 1000


def test_a_new_route_with_its_service_is_the_only_one_that_is_attached_and_planned(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    attacher, planner = attachment.Attacher(), status.RoutePlanner()
    planned, plan_route = [], status._plan_route
    monkeypatch.setattr(
        status, "_plan_route", lambda *args: planned.append(args[0]) or plan_route(*args)
    )

    def reconcile(edge: Object, *objects: Object) -> tuple[attachment.Table, list[Object]]:
        snapshot = snapshot_of(edge, *objects)
        table = attacher.attach(snapshot, edge)
        return table, [patch.body["status"] for patch in planner.plan(snapshot, [table], 0)]

    old, new = (with_metadata(route(name, rule(name)), resourceVersion="1") for name in "ab")
    _, (written,) = reconcile(EDGE, old, service("a"))
    old = with_status(old, **written)
    before, _ = reconcile(EDGE, old, service("a"))
    planned.clear()
    after, _ = reconcile(EDGE | {"status": {}}, old, service("a"), new, service("b"))
    assert after.parents[0] is before.parents[0]
    assert planned == [new]
