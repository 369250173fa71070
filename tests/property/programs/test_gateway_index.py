"""The Gateway's shortcuts, against references that look at every route each time."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.controllers.gateway.core.status import RoutePlanner
from podwire.emulator.kube.gateway.attachment import Attacher, attach, covers
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.emulator.kube.gateway.matching import Match, Matcher, Request
from tests.support.effort import examples
from tests.support.gateway_snapshots import (
    BUILT_IN,
    OTHER,
    attached,
    endpoint_slice,
    https,
    service,
    snapshot_of,
    with_metadata,
    with_status,
)
from tests.support.gateways import (
    Object,
    backend,
    gateway,
    grant,
    listener,
    mirror,
    regex,
    resource,
    route,
)

if TYPE_CHECKING:
    import random

    from podwire.emulator.kube.gateway.attachment import Table

HOSTNAMES = ["*.test", "*.b.test", "a.b.test", "b.test"]
HOSTS = ["a.b.test", "c.b.test", "b.test", ".b.test", "test", "a.very.long.name.b.test", "*.test"]
PATHS = ["/", "/a", "/a/", "/ab", "/a/b", "/a/b/c/d/e"]
VALUES = ["1", "2", "1,2"]
RANDOM = st.randoms(use_true_random=True)


def draw_match(rng: random.Random) -> Object:
    path_type = rng.choice(["Exact", "PathPrefix", "PathPrefix", "RegularExpression"])
    value = rng.choice(
        ["/a.*", "/.b", "/ab?/?", "/a/b|/"] if path_type == "RegularExpression" else PATHS[:-1]
    )
    match: Object = {"path": {"type": path_type, "value": value}}
    if rng.random() < 0.2:
        match["method"] = rng.choice(["GET", "PUT"])
    for field in ("headers", "queryParams"):
        match[field] = [
            rng.choice([{"value": rng.choice(VALUES)}, regex(rng.choice([".", "1.*", "1?2"]))])
            | {"name": name}
            for name in rng.choices("xXy", k=rng.choice([0, 0, 0, 1, 2]))
        ]
    return match


def draw_table(rng: random.Random) -> Table:
    hostnames = rng.sample(["", *HOSTNAMES], rng.randint(1, 3))
    listeners = [listener(f"l{index}", hostname=name) for index, name in enumerate(hostnames)]
    routes = []
    for number in range(rng.randint(1, 12)):
        rules = [{"matches": [draw_match(rng) for _ in range(count)]} for count in (2, 1)]
        rules += [{}] * (rng.random() < 0.1)
        host = " ".join(rng.sample(HOSTNAMES, rng.randint(0, 2)))
        created = f"2026-01-01T00:00:0{rng.randint(0, 2)}Z"
        each = route(f"r{number}", *rules, host=host)
        routes.append(with_metadata(each, creationTimestamp=created))
    return attached(gateway("edge", *listeners, of_class="other"), *routes)


def draw_request(rng: random.Random) -> Request:
    def pairs() -> list[tuple[str, str]]:
        return [(name, rng.choice("12")) for name in rng.choices("xXy", k=rng.randint(0, 4))]

    query = "&".join(map("=".join, pairs()))
    target = f"{rng.choice(PATHS)}?{query}"
    return Request(80, rng.choice(HOSTS), target, rng.choice(["GET", "PUT"]), tuple(pairs()))


def meets(condition: Object, value: str | None) -> bool:
    if condition.get("type") == "RegularExpression":
        return value is not None and bool(re.fullmatch(condition["value"], value))
    if condition.get("type") == "PathPrefix":
        return f"{value}/".startswith(condition["value"].rstrip("/") + "/")
    return bool(condition["value"] == value)


def rank_if_met(match: Object, request: Request) -> tuple[int, ...] | None:
    path, _, query = request.target.partition("?")
    # Of conditions and of parameters with one name, the first counts.
    headers = {each["name"].lower(): each for each in reversed(match.get("headers", []))}
    parameters = {each["name"]: each for each in reversed(match.get("queryParams", []))}
    sent_parameters = dict(reversed(parse_qsl(query)))
    wanted = match.get("path", {"type": "PathPrefix", "value": "/"})
    checks = [meets(wanted, path), match.get("method", request.method) == request.method]
    checks += [meets(each, sent_parameters.get(name)) for name, each in parameters.items()]
    for name, each in headers.items():
        sent = [value for key, value in request.headers if key.lower() == name]
        checks.append(meets(each, ",".join(sent) or None))
    if not all(checks):
        return None
    path_type = ["PathPrefix", "RegularExpression", "Exact"].index(wanted["type"])
    is_expression = wanted["type"] == "RegularExpression"
    length = len(wanted["value"] if is_expression else wanted["value"].rstrip("/"))
    return path_type, length, "method" in match, len(headers), len(parameters)


def specificity(hostname: str) -> tuple[bool, int]:
    return "*" not in hostname, len(hostname)


def scan(table: Table, request: Request) -> Match | str:
    """Return the best of all matches, or the reason why there is none."""
    listeners = [each for each in table.listeners if covers(each.hostname, request.host)]
    if not listeners:
        return "NoListenerHostname"
    chosen = max(listeners, key=lambda each: specificity(each.hostname))
    reason, met = "NoRouteHostname", []
    for parent in table.parents:
        hostnames = parent.hostnames.get(chosen.name, ())
        for hostname in (name for name in hostnames if covers(name, request.host)):
            reason = "NoRule"
            for number, rule in enumerate(parent.route["spec"]["rules"]):
                for match in rule.get("matches", [{}]):
                    if rank := rank_if_met(match, request):
                        found = Match(chosen, parent.route, number, rule, match, ())
                        met.append(((specificity(hostname), rank), found))
    return max(met, key=lambda each: each[0])[1] if met else reason


@settings(max_examples=examples(80))
@given(RANDOM)
def test_the_index_finds_what_a_scan_of_all_rules_finds(rng: random.Random) -> None:
    table = draw_table(rng)
    matcher = Matcher(table)
    for _ in range(25):
        request = draw_request(rng)
        found = matcher.match(request)
        assert (found if isinstance(found, Match) else found.problem.reason) == scan(table, request)


def draw_gateway(rng: random.Random) -> Object:
    selected = {"from": "Selector", "selector": {"matchLabels": {"open": "yes"}}}
    allowed = {"namespaces": rng.choice([{"from": "All"}, selected, selected, {}])}
    make = rng.choice([listener, https])
    return gateway("edge", make("a", allowedRoutes=allowed, hostname=rng.choice(["", "*.test"])))


def draw_object(rng: random.Random) -> Object:
    """Return a version of one of a few objects that refer to each other."""
    namespace = rng.choice(["default", "shop"])
    target = backend(rng.choice("ab"), namespace=rng.choice(["default", "shop"]))
    extra: Any = rng.choice([{}, {"filters": [mirror("b")]}, {"retry": {"attempts": 1}}])
    service_key = f"{namespace}/{rng.choice('ab')}"
    a_route = route(
        f"{namespace}/r{rng.randint(0, 2)}",
        {"backendRefs": [target], **extra},
        host=rng.choice(["", "a.test", "other"]),
        parents=[{"name": rng.choice(["edge", "edge", "gone"]), "namespace": "default"}],
    )
    labels = {"open": rng.choice(["yes", "no"])}
    choices = [
        with_metadata(a_route, resourceVersion="1"),
        service(service_key, {"port": rng.choice([80, 81])}),
        endpoint_slice(service_key, f"10.2.0.{rng.randint(1, 2)}"),
        grant("shop", "HTTPRoute", "Service", name=rng.choice("ab")),
        {"kind": "Namespace", "metadata": {"name": namespace, "labels": labels}},
        resource("GatewayClass", "podwire", controllerName=rng.choice([BUILT_IN, OTHER])),
        draw_gateway(rng),
    ]
    return rng.choices(choices, weights=[4, 4, 3, 3, 3, 1, 1])[0]


@settings(max_examples=examples(32))
@given(RANDOM)
def test_tables_and_patches_do_not_depend_on_earlier_snapshots(rng: random.Random) -> None:
    objects = {("Gateway", "default", "edge"): draw_gateway(rng)}
    attacher, planner = Attacher(), RoutePlanner()
    for now in range(60):
        obj = draw_object(rng)
        key = obj["kind"], obj["metadata"].get("namespace", ""), obj["metadata"]["name"]
        objects[key] = obj
        if obj["kind"] != "Gateway" and rng.random() < 0.2:
            del objects[key]
        snapshot = snapshot_of(*objects.values())
        (edge,) = snapshot.all(GATEWAYS)
        table = attacher.attach(snapshot, edge)
        assert table == attach(snapshot, edge)
        patches = planner.plan(snapshot, [table], now)
        assert patches == RoutePlanner().plan(snapshot, [table], now)
        # The API server rejects some patches.
        for patch in (each for each in patches if rng.random() < 0.8):
            key = "HTTPRoute", patch.namespace, patch.name
            objects[key] = with_status(objects[key], **patch.body["status"])
