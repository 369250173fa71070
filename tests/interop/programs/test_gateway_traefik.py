"""The built-in Gateway and the real Traefik serve the same routes in one cluster.

Traefik 3.7.1 ignores the filters of backends and ``timeouts``, and fails the requests of a rule
with a mirror.  For these it gets an equivalent: the same filters in the rule, or its own settings.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
from asyncio.subprocess import DEVNULL
from typing import TYPE_CHECKING, Any
from urllib.parse import urljoin

import aiohttp
import pytest

from podwire import Cluster
from tests.support.cluster.joined_programs import skip_without_namespaces
from tests.support.gateway_app import App
from tests.support.gateway_generator import generate, without_backend_filters
from tests.support.gateways import (
    GROUP,
    Object,
    backend,
    echo,
    filter_of,
    gateway,
    grant,
    listener,
    mirror,
    modifier,
    reasons,
    regex,
    resource,
    route,
    rule,
)
from tests.support.paths import PEERS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

TRAEFIK = PEERS / "traefik/bin/traefik"
pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(not TRAEFIK.exists(), reason="Traefik is not installed"),
]
CLASSES = ("podwire", "traefik")
PORT, WILD_PORT = 8000, 8001
DEADLINE_S = 90
TRAEFIK_ACCOUNT = """\
{apiVersion: v1, kind: ServiceAccount, metadata: {name: traefik}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: traefik}
rules:
  - {apiGroups: [""], resources: [configmaps, namespaces, secrets, services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [gateway.networking.k8s.io], resources: ["*"], verbs: [get, list, watch, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: traefik}
subjects: [{kind: ServiceAccount, name: traefik, namespace: default}]
"""


def both(key: str, *rules: Object, host: str = "", section: str = "any") -> dict[str, Object]:
    """Return a copy of a route for each Gateway, by default for the host NAME.test."""
    host = host or f"{key.rpartition('/')[2]}.test"
    parent = {"namespace": "default", "sectionName": section}
    return {
        name: route(f"{key}-{name}", *rules, host=host, parents=[parent | {"name": name}])
        for name in CLASSES
    }


def split(path: str, *backends: Object) -> Object:
    return rule("", path) | {"backendRefs": [*backends]}


def prefix(value: str) -> Object:
    return {"type": "ReplacePrefixMatch", "replacePrefixMatch": value}


FULL = {"type": "ReplaceFullPath", "replaceFullPath": "/full"}
SET_MARK = filter_of("RequestHeaderModifier", set=[{"name": "Mark", "value": "set"}])
SET_OUT = modifier("Response", Out="set")
ROUTES = [
    both("paths", rule("a", "/x"), rule("b", "/x/y/"), rule("c", "=/x")),
    both(
        "headers", rule("a"), rule("b", headers={"V": "1"}), rule("c", headers={"v": "1", "W": "2"})
    ),
    both("query", rule("a", queryParams={"q": "1"}), rule("b", method="POST"), rule("c", "/long")),
    both("hosts", rule("a"), host="*.hosts.test"),
    both("hosts-exact", rule("b", "/b"), host="x.hosts.test"),
    both("wild", rule("a"), host="a.wild.test other.test", section="wild"),
    both("wild-broad", rule("b", "/b"), host="*.test", section="wild"),
    both(
        "redirect",
        rule("", "/a", filters=[filter_of("RequestRedirect", hostname="b.test", statusCode=301)]),
        rule("", "/b", filters=[filter_of("RequestRedirect", scheme="https")]),
        rule("", "/c", filters=[filter_of("RequestRedirect", port=81, path=prefix("/d"))]),
        rule("", "/e", filters=[filter_of("RequestRedirect", path=FULL)]),
    ),
    both(
        "rewrite",
        rule("a", "/a", filters=[filter_of("URLRewrite", path=prefix("/"))]),
        rule("b", "/b", filters=[filter_of("URLRewrite", hostname="in.test", path=FULL)]),
        rule("c", "/c", filters=[SET_MARK]),
    ),
    both(
        "weights",
        split("/zero", backend("a", weight=0), backend("b", weight=5)),
        split("/one", backend("c"), backend("a", weight=0)),
        split("/missing", backend("missing")),
    ),
    both("kind", split("/", backend("a", group="example.test", kind="Bucket"))),
    both(
        "grants",
        split("/granted", backend("far", namespace="kube-public")),
        split("/denied", backend("secret", namespace="kube-public")),
    ),
    both(
        "expressions",
        {"matches": [{"path": regex("^/x.*$")}], "backendRefs": [backend("a")]},
        {"matches": [{"path": regex("^/x/longer.*$")}], "backendRefs": [backend("b")]},
        rule("c", "=/x/longer"),
    ),
    both(
        "filters",
        rule("", "/moved", filters=[SET_OUT, filter_of("RequestRedirect", hostname="b.test")]),
        rule("missing", "/missing", filters=[SET_OUT]),
        rule("a", "/in-time") | {"timeouts": {"request": "30s", "backendRequest": "20s"}},
        rule("a", "/unlimited") | {"timeouts": {"request": "0s"}},
    ),
    both("kube-public/foreign", rule("far")),
    both("section", rule("a"), section="absent"),
    both("disjoint", rule("a"), host="wild.test", section="wild"),
]
# Each is the method, the host, the target and headers; a host in wild.test goes to WILD_PORT.
REQUESTS = """\
GET paths.test /x
GET paths.test /x/
GET paths.test /x/y
GET paths.test /xy
GET headers.test /
GET headers.test / v=1
GET headers.test / V=1 w=2
GET headers.test / W=2
GET query.test /?q=1
GET query.test /?q=2
POST query.test /
POST query.test /long?q=1
GET a.b.hosts.test /
GET hosts.test /
GET x.hosts.test /b
GET y.hosts.test /b
GET a.wild.test /
GET b.wild.test /
GET b.wild.test /b
GET other.test /
GET redirect.test /a/x?q=1
GET redirect.test /b
GET redirect.test /c/x
GET redirect.test /e/x
GET rewrite.test /a/x?q=1
GET rewrite.test /a
GET rewrite.test /b/x
GET rewrite.test /c Mark=client
GET weights.test /zero
GET weights.test /one
GET weights.test /missing
GET kind.test /
GET grants.test /granted
GET grants.test /granted/x
GET grants.test /denied
GET grants.test /
GET expressions.test /xy
GET expressions.test /x/longer/y
GET expressions.test /x/longer
GET expressions.test /y/x
GET filters.test /moved
GET filters.test /missing
GET filters.test /in-time?delay=10ms
GET filters.test /unlimited?delay=10ms
GET paths.test /x Mark=
GET paths.test /x Mark=private Connection=Mark
GET foreign.test /
GET section.test /
GET wild.test /
GET unknown.test /
""".splitlines()
REQUESTS.append(f"GET paths.test /x Cookie={'c' * 9000}")


def definition(kind: str, plural: str) -> Object:
    """Return a definition of a kind that Traefik lists, and that the cluster lacks."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    approval = {"api-approved.kubernetes.io": "unapproved"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{GROUP}", "annotations": approval},
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


async def outcome(http: aiohttp.ClientSession, address: str, line: str) -> tuple[Any, ...]:
    """Return the status, and the header Out, and the location or what the backend received."""
    method, host, target, *pairs = line.split()
    port = WILD_PORT if host.endswith("wild.test") else PORT
    headers = {"Host": f"{host}:{port}", **dict(each.split("=") for each in pairs)}
    url = f"http://{address}:{port}{target}"
    async with http.request(method, url, headers=headers, allow_redirects=False) as response:
        out = ",".join(response.headers.getall("Out", ()))
        if response.status != 200:
            # Traefik leaves out an unchanged scheme, which means the same.
            location = response.headers.get("Location")
            return response.status, out, location and urljoin("http:", location)
        seen = await response.json()
        # A list in one line means the same as a line for each value.
        marks = ",".join(seen["headers"].get("Mark", ["(none)"]))
        return 200, out, seen["pod"], seen["host"], seen["path"], marks


async def conditions(cluster: Cluster, name: str, routes: list[Object]) -> Object:
    """Return the conditions of a Gateway and of its routes, where the specification decides."""
    status = (await cluster.get(f"gateway/{name}"))["status"]
    found: Object = {"gateway": reasons(status)}
    for each in status.get("listeners", ()):
        found[f"listener {each['name']}"] = each["attachedRoutes"], reasons(each)["Accepted"]
    for meta in (each[name]["metadata"] for each in routes):
        stored = await cluster.get(f"httproute/{meta['name']}", namespace=meta["namespace"])
        parents = stored.get("status", {}).get("parents", ())
        found[meta["name"].removesuffix(name)] = [reasons(each) for each in parents]
    return found


async def agreed(observe: Callable[[str], Awaitable[Object]]) -> Object:
    """Wait until both implementations give the same result, and return it."""
    ours: Object = {}
    theirs: Object = {"error": "no response"}
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(DEADLINE_S):
            while ours != theirs:
                await asyncio.sleep(0.2)
                with contextlib.suppress(aiohttp.ClientError):
                    ours, theirs = [await observe(each) for each in CLASSES]
    assert ours.keys() == theirs.keys()
    assert not {key: (ours[key], theirs[key]) for key in ours if ours[key] != theirs[key]}
    return ours


@pytest.mark.thorough("20")
@pytest.mark.parametrize("generated", [1, 20])
async def test_responses_and_conditions_equal_traefiks(generated: int) -> None:
    skip_without_namespaces()
    routes, requests = [*ROUTES], [*REQUESTS]
    for seed in range(generated):
        rules, lines = generate(random.Random(seed), f"seed{seed}.test", count=10)
        theirs = both(f"seed{seed}", *map(without_backend_filters, rules))["traefik"]
        routes.append(both(f"seed{seed}", *rules) | {"traefik": theirs})
        requests += lines
    listeners = listener("any", PORT), listener("wild", WILD_PORT, hostname="*.wild.test")
    argv = [
        str(TRAEFIK),
        "--providers.kubernetesgateway",
        "--global.checknewversion=false",
        f"--entrypoints.any.address=:{PORT}",
        f"--entrypoints.wild.address=:{WILD_PORT}",
    ]
    async with Cluster(nodes=1) as cluster:
        await cluster.apply(TRAEFIK_ACCOUNT)
        await cluster.apply(
            [
                definition("GRPCRoute", "grpcroutes"),
                definition("TLSRoute", "tlsroutes"),
                definition("BackendTLSPolicy", "backendtlspolicies"),
                resource("GatewayClass", "traefik", controllerName="traefik.io/gateway-controller"),
                *(gateway(each, *listeners, of_class=each) for each in CLASSES),
                *(each for name in "abc" for each in echo(name)),
                *(each for name in ("far", "secret") for each in echo(name, "kube-public")),
                grant("kube-public", "HTTPRoute", "Service", name="far"),
                *(each for copies in routes for each in copies.values()),
            ]
        )
        for name in "abc":
            await cluster.wait(f"service/{name}")
        await cluster.wait("service/far", namespace="kube-public")
        async with (
            cluster.run(argv, name="traefik", port=PORT, service_account="traefik", stdout=DEVNULL),
            cluster.session() as http,
        ):
            await agreed(lambda name: conditions(cluster, name, routes))
            addresses = {
                "podwire": (await cluster.get("gateway/podwire"))["status"]["addresses"][0][
                    "value"
                ],
                "traefik": (await cluster.get("pod/traefik"))["status"]["podIP"],
            }

            async def responses(name: str) -> Object:
                return {line: await outcome(http, addresses[name], line) for line in requests}

            found = await agreed(responses)
    assert {each[0] for each in found.values()} == {200, 301, 302, 404, 500}


def own_settings(addresses: dict[str, str]) -> Object:
    """Return Traefik's configuration for the route of the next test."""
    services: Object = {
        name: {"loadBalancer": {"servers": [{"url": f"http://{ip}"}], "serversTransport": "t"}}
        for name, ip in addresses.items()
    }
    mirrors = [{"name": name, "percent": percent} for name, percent in MIRRORS.items()]
    services["all"] = {"mirroring": {"service": "app", "mirrors": mirrors}}
    return {
        "routers": {"all": {"rule": "PathPrefix(`/`)", "service": "all"}},
        "services": services,
        "serversTransports": {"t": {"forwardingTimeouts": {"responseHeaderTimeout": "2s"}}},
    }


MIRRORS = {"copy": 100, "never": 0, "slow": 100}


async def test_mirrors_timeouts_and_websockets_equal_traefiks(tmp_path: Path) -> None:
    skip_without_namespaces()
    apps = {"app": App(), "copy": App(), "never": App(), "slow": App(delay_s=10)}
    filters = [mirror(name, percent=percent) for name, percent in MIRRORS.items()]
    tested = rule("app", filters=filters) | {"timeouts": {"backendRequest": "2s"}}
    rng = random.Random(1)
    requests = [("GET", "/?wait=4", b"")]
    for number in range(12):
        method = rng.choice(["GET", "POST", "PUT", "DELETE"])
        requests.append((method, f"/{number}?a=%2F", rng.randbytes(rng.choice([0, 9, 70_000]))))

    async with Cluster(nodes=1) as cluster, contextlib.AsyncExitStack() as stack:
        await cluster.apply([gateway("edge", listener("http", PORT)), route("r", tested)])
        addresses = {}
        for name, app in apps.items():
            await stack.enter_async_context(cluster.serve(app.app, name=name, port=80))
            addresses[name] = (await cluster.get(f"pod/{name}"))["status"]["podIP"]
        settings = tmp_path / "settings.yaml"
        settings.write_text(json.dumps({"http": own_settings(addresses)}))
        argv = [
            str(TRAEFIK),
            f"--providers.file.filename={settings}",
            "--global.checknewversion=false",
            f"--entrypoints.any.address=:{PORT}",
        ]
        await stack.enter_async_context(
            cluster.run(argv, name="traefik", port=PORT, stdout=DEVNULL)
        )
        http = await stack.enter_async_context(cluster.session())
        edge = await cluster.wait("gateway/edge", "condition=Programmed")
        proxies = {
            "podwire": edge["status"]["addresses"][0]["value"],
            "traefik": (await cluster.get("pod/traefik"))["status"]["podIP"],
        }

        async def observe(name: str) -> Object:
            url, found = f"http://{proxies[name]}:{PORT}", {}
            async with http.ws_connect(f"{url}/socket") as socket:
                await asyncio.sleep(2.5)  # longer than the timeout
                await socket.send_str("late")
                found["socket"] = await socket.receive_str()
            for app in apps.values():
                app.requests.clear()
            for method, target, body in requests:
                async with http.request(method, url + target, data=body) as response:
                    found[target] = response.status
            async with asyncio.timeout(DEADLINE_S):
                await apps["slow"].received(len(requests))
                await apps["copy"].received(len(requests))
            return found | {name: sorted(app.requests) for name, app in apps.items()}

        found = await agreed(observe)
    assert [found[target] for _, target, _ in requests] == [504] + [200] * 12
    assert (found["socket"], found["never"]) == ("LATE", [])
    assert found["app"] == found["copy"] == found["slow"]
