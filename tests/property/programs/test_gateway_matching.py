"""Gateway API's matcher, against a model that eliminates candidates one criterion at a time."""

from __future__ import annotations

from typing import Any, NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.kube.gateway.attachment import attach
from podwire.emulator.kube.gateway.filters import apply_filters
from podwire.emulator.kube.gateway.kinds import ROUTES
from podwire.emulator.kube.gateway.matching import Match, Matcher, Request, Unmatched
from podwire.emulator.kube.gateway.references import GatewaySnapshot
from tests.support.effort import examples
from tests.support.gateways import Object, filter_of, gateway, listener, route, rule

# The patterns that cover each host, the most specific first.
HOSTS = {
    "a.b.test": ["a.b.test", "*.b.test", "*.test", ""],
    "b.test": ["b.test", "*.test", ""],
    "test": [""],
}
PATHS = ["/", "/a", "/a/", "/ab", "/a/b"]


class Candidate(NamedTuple):
    """A route with one rule."""

    host: str
    is_exact: bool
    path: str
    method: str
    headers: set[str]
    query: set[str]
    second: int


NAMES = st.sets(st.sampled_from("xy"))
CANDIDATES = st.builds(
    Candidate,
    st.sampled_from(["", "", "", "*.test", "*.b.test", "a.b.test", "b.test"]),
    st.booleans(),
    st.sampled_from(PATHS),
    st.sampled_from(["", "GET", "PUT"]),
    NAMES,
    NAMES,
    st.integers(0, 1),
)


def matched(routes: list[Object], request: Request, *listeners: Object) -> Match | Unmatched:
    snapshot = GatewaySnapshot(lambda resource: routes if resource == ROUTES else ())
    return Matcher(attach(snapshot, gateway("edge", *listeners or [listener("a")]))).match(request)


def route_of(number: int, each: Candidate) -> Object:
    match: dict[str, Any] = {"method": each.method} if each.method else {}
    match["headers"] = dict.fromkeys(sorted(name.upper() for name in each.headers), "1")
    match["queryParams"] = dict.fromkeys(sorted(each.query), "1")
    twice = [rule("web", "=" * each.is_exact + each.path, **match)] * 2
    found = route(f"r{number:02}", *twice, host=each.host)
    found["metadata"]["creationTimestamp"] = f"2026-01-01T00:00:0{each.second}Z"
    return found


def segments(path: str) -> list[str]:
    return [each for each in path.split("/") if each]


def has_path(each: Candidate, path: str) -> bool:
    prefix = segments(each.path)
    return each.path == path if each.is_exact else segments(path)[: len(prefix)] == prefix


@settings(max_examples=examples(60))
@given(st.lists(CANDIDATES, min_size=12, max_size=16), st.sampled_from([*HOSTS]), NAMES)
def test_rules_rank_as_the_specification_orders(
    candidates: list[Candidate], host: str, absent: set[str]
) -> None:
    routes = {number: route_of(number, each) for number, each in enumerate(candidates)}
    criteria = (
        lambda each: -HOSTS[host].index(each.host),
        lambda each: each.is_exact,
        lambda each: len(segments(each.path)),
        lambda each: bool(each.method),
        lambda each: len(each.headers),
        lambda each: len(each.query),
        lambda each: -each.second,
    )
    sent = sorted({"x", "y"} - (absent if len(absent) == 1 else set()))
    for path in PATHS:
        target = f"{path}?{'&'.join(f'{name}=1' for name in sent)}"
        request = Request(80, host.upper(), target, "GET", tuple((name, "1") for name in sent))
        left = dict(reversed(routes.items()))
        # Removing each winner checks the whole order.
        while True:
            best = {
                number: each
                for number, each in enumerate(candidates)
                if number in left and each.host in HOSTS[host] and has_path(each, path)
                if each.method != "PUT" and each.headers | each.query <= {*sent}
            }
            found = matched([*left.values()], request)
            if not best:
                assert isinstance(found, Unmatched)
                break
            for criterion in criteria:
                top = max(map(criterion, best.values()))
                best = {number: each for number, each in best.items() if criterion(each) == top}
            assert isinstance(found, Match)
            assert (found.route, found.number) == (left.pop(min(best)), 0)


def test_a_specific_listener_hides_the_routes_of_a_general_one() -> None:
    general = route("r", rule("web"), parents=[{"name": "edge", "sectionName": "all"}])
    listeners = listener("all"), listener("wild", hostname="*.b.test")
    assert isinstance(matched([general], Request(80, "b.test"), *listeners), Match)
    found = matched([general], Request(80, "a.b.test"), *listeners)
    assert isinstance(found, Unmatched)
    assert found.problem.reason == "NoRouteHostname"


@pytest.mark.parametrize(
    ("prefix", "replacement", "target", "wanted"),
    [
        ("/a", "/x", "/a/b?q", "/x/b?q"),
        ("/a/", "/x/", "/a", "/x"),
        ("/a", "", "/a", "/"),
        ("/a", "/", "/a/", "/"),
        ("/", "/x", "/b", "/x/b"),
        ("/a", "/x", "/c/%2e%2e//%61/b%2fc", "/x/b%2Fc"),
        ("/a", "/x y\r\n", "/a", "/x%20y%0D%0A"),
    ],
)
def test_a_prefix_is_replaced_in_the_normalized_path(
    prefix: str, replacement: str, target: str, wanted: str
) -> None:
    path = {"type": "ReplacePrefixMatch", "replacePrefixMatch": replacement}
    routes = [route("r", rule("web", prefix, filters=[filter_of("URLRewrite", path=path)]))]
    request = Request(80, "test", target)
    found = matched(routes, request)
    assert isinstance(found, Match)
    assert apply_filters(found, request) == request._replace(target=wanted)
