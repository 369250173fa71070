"""The built-in Gateway on the emulated network, from the first object to its removal."""

from __future__ import annotations

import asyncio
import base64
import copy
import ssl
import time
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import DEPLOYMENTS, NAMESPACES, SERVICES
from podwire.emulator.kube.gateway.definitions import DEFINITIONS
from podwire.emulator.kube.gateway.kinds import CLASSES, GATEWAYS, GRANTS, PROXY_NAMESPACE, ROUTES
from podwire.emulator.userland.workloads.tls_files import self_signed
from tests.support.certificates import names_in, trusting
from tests.support.gateways import (
    Object,
    backend,
    echo,
    filter_of,
    gateway,
    grant,
    listener,
    reasons,
    resource,
    route,
    rule,
)
from tests.support.programs.wire_heads import Message, exchange

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", seed=7, nodes=2)]
# In virtual time, which is long enough for a pod to start and for every controller to react.
SETTLE_S = 15


async def settle(cluster: Cluster, *objects: Object) -> None:
    for each in objects:
        await cluster.apply(each)
    await asyncio.sleep(SETTLE_S)


async def status(cluster: Cluster, kind: Any, name: str) -> Object:
    return (await cluster._api.client.get(kind, "default", name)).get("status", {})


async def fetch(cluster: Cluster, url: str, **headers: str) -> tuple[int, Any]:
    """Return the status, and the echo or the location."""
    async with (
        cluster.session() as http,
        http.get(url, headers=headers, allow_redirects=False, ssl=trusting()) as response,
    ):
        found = await response.json() if response.status == 200 else None
        return response.status, found or response.headers.get("Location")


def https(name: str, **more: Any) -> tuple[Object, Object]:
    """Return a listener, and the Secret with a certificate for NAME.test."""
    pems = self_signed(f"CN={name}", (f"{name}.test",), time.time())
    data = [base64.b64encode(each).decode() for each in pems]
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
    secret |= {"type": "kubernetes.io/tls", "data": {"tls.crt": data[0], "tls.key": data[1]}}
    return listener(name, 8443, "HTTPS", tls={"certificateRefs": [{"name": name}]}, **more), secret


async def test_a_gateway_routes_filters_and_terminates_tls(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    (plain, first), (wild, second) = https("plain"), https("wild", hostname="*.wild.test")
    to_root = {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/"}
    modifier = {"set": [{"name": "A", "value": "$new"}], "add": [{"name": "b", "value": "2"}]}
    filters = (
        filter_of("URLRewrite", hostname="inner.test", path=to_root),
        filter_of("RequestHeaderModifier", **modifier, remove=["c"]),
    )
    split = [backend("shop", weight=3), backend("missing"), backend("idle", weight=0)]
    rules = (
        rule("shop", "/shop"),
        rule("shop", "/old", filters=filters),
        rule("", "/moved", filters=[filter_of("RequestRedirect", scheme="https", statusCode=301)]),
        rule("idle", "/idle"),
        rule("", "/split") | {"backendRefs": split},
    )
    edge = gateway("edge", listener("http"), wild, plain)
    await settle(cluster, *echo("shop"), echo("idle")[1], first, second, edge, route("r", *rules))
    found = await status(cluster, GATEWAYS, "edge")
    assert reasons(found) == {"Accepted": "True Accepted", "Programmed": "True Programmed"}
    assert [each["attachedRoutes"] for each in found["listeners"]] == [1, 1, 1]
    ip = found["addresses"][0]["value"]

    _, seen = await fetch(cluster, f"https://{ip}:8443/shop/cart?x=1")
    assert (seen["path"], seen["headers"]["X-Forwarded-Proto"]) == ("/shop/cart?x=1", ["https"])
    _, seen = await fetch(cluster, f"http://{ip}/old/a?x=1", a="old", B="1", C="gone")
    assert (seen["host"], seen["path"]) == ("inner.test", "/a?x=1")
    assert [seen["headers"].get(each) for each in "ABC"] == [["$new"], ["1,2"], None]
    moved = await fetch(cluster, f"http://{ip}/moved?x=1", Host="a.test:80")
    assert moved == (301, "https://a.test/moved?x=1")
    assert await fetch(cluster, f"http://{ip}/shopping") == (404, None)
    assert await fetch(cluster, f"http://{ip}/idle") == (503, None)
    async with cluster.session():  # otherwise each request would start a client pod
        codes = [(await fetch(cluster, f"http://{ip}/split"))[0] for _ in range(200)]
    assert {*codes} == {200, 500}
    assert 32 <= codes.count(500) <= 68, "a quarter, within three standard deviations"
    for name, wanted in (("a.b.wild.test", "wild.test"), ("wild.test", "plain.test")):
        network = cluster.network("shop")
        _, writer = await network.open_connection(ip, 8443, ssl=trusting(), server_hostname=name)
        shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.close()
        assert names_in(shown) == [wanted]

    # The proxy's health port is available to listeners as well.
    await settle(cluster, gateway("edge", listener("http", 10254)))
    assert (await fetch(cluster, f"http://{ip}:10254/shop"))[0] == 200
    with pytest.raises((aiohttp.ClientError, TimeoutError)):
        await asyncio.wait_for(fetch(cluster, f"http://{ip}/shop"), 5)
    conditions = (await status(cluster, GATEWAYS, "edge"))["conditions"]
    assert [each["observedGeneration"] for each in conditions] == [2, 2]

    await cluster._api.client.delete(GATEWAYS, "default", "edge")
    await settle(cluster)
    assert await status(cluster, ROUTES, "r") == {"parents": []}
    for each in (DEPLOYMENTS, SERVICES):
        assert (await cluster._api.client.list(each, namespace=PROXY_NAMESPACE)).items == []


async def test_a_gateway_matches_sni_and_host_to_one_listener(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    exact, first = https("exact", hostname="a.wild.test")
    wild, second = https("wild", hostname="*.wild.test")
    any_host, third = https("any")
    site = filter_of("RequestHeaderModifier", set=[{"name": "X-Site", "value": "Łódź"}])
    shop = route("r", rule("shop", filters=[site]))
    await settle(cluster, *echo("shop"), first, second, third, gateway("edge", exact, wild), shop)
    ip = (await status(cluster, GATEWAYS, "edge"))["addresses"][0]["value"]

    async def send(server_name: str, host: str, *more: tuple[bytes, bytes]) -> bytes:
        """Send a request; with an address as the name, the client sends no SNI."""
        headers = [(b"Host", host.encode()), (b"Connection", b"close"), *more]
        connecting = cluster.network("shop").open_connection(
            ip, 8443, ssl=trusting(), server_hostname=server_name
        )
        return await exchange(connecting, Message(b"GET / HTTP/1.1", headers))

    async def check(*cases: tuple[str, str, int]) -> None:
        for server_name, host, expected in cases:
            assert int((await send(server_name, host)).split()[1]) == expected, (server_name, host)

    await check(
        ("A.wild.test", "a.WILD.test:8443", 200),
        ("b.wild.test", "c.d.wild.test", 200),
        ("b.wild.test", "a.wild.test", 421),
        ("a.wild.test", "b.wild.test", 421),
        ("a.wild.test", "other.test", 404),
        (ip, "a.wild.test", 200),
        (ip, "b.wild.test", 200),
    )
    with pytest.raises((ssl.SSLError, ConnectionResetError)):
        await send("wild.test", "a.wild.test")
    echoed = await send("a.wild.test", "a.wild.test", (b"Cookie", b"c" * 90_000))
    assert '"Łódź"'.encode() in echoed
    assert b"c" * 90_000 in echoed

    await settle(cluster, gateway("edge", exact, wild, any_host))
    await check(
        ("wild.test", "other.test", 200),
        ("wild.test", "a.wild.test", 421),
        ("a.wild.test", "other.test", 421),
        (ip, "a.wild.test", 200),
    )


@pytest.mark.podwire(time="virtual", seed=7, nodes=2, ip_family="dual")
async def test_a_gateway_has_both_families_and_only_working_ports(podwire_cluster: Cluster) -> None:
    cluster, (without_secret, _) = podwire_cluster, https("plain")
    edge = gateway("edge", listener("http"), without_secret)
    await settle(cluster, *echo("shop"), edge, route("r", rule("shop")))

    addresses = (await status(cluster, GATEWAYS, "edge"))["addresses"]
    assert [":" in each["value"] for each in addresses] == [False, True]
    assert (await fetch(cluster, f"http://[{addresses[1]['value']}]/"))[0] == 200
    assert [each.subject.name for each in await cluster.diagnose()] == ["edge"]


@pytest.mark.podwire(time="virtual", seed=7, nodes=2, rbac=True)
async def test_other_controllers_and_definitions_are_left_alone(podwire_cluster: Cluster) -> None:
    cluster, client = podwire_cluster, podwire_cluster._api.client
    other = resource("GatewayClass", "other", controllerName="example.test/other")
    far = rule("") | {"backendRefs": [backend("far", namespace="kube-public")]}
    both = route("r", far, parents=[{"name": "theirs"}, {"name": "edge"}])
    await settle(cluster, other, gateway("theirs", listener("http"), of_class="other"), both)
    assert reasons(await status(cluster, CLASSES, "podwire")) == {"Accepted": "True Accepted"}
    own_class = resource("GatewayClass", "own", controllerName="podwire.dev/gateway-controller")
    await settle(cluster, own_class)
    features = (await status(cluster, CLASSES, "own"))["supportedFeatures"]
    assert {"name": "HTTPRouteRequestMirror"} in features
    assert reasons(await status(cluster, CLASSES, "other")) == {"Accepted": "Unknown Pending"}
    assert await status(cluster, ROUTES, "r") == {}
    with pytest.raises(ApiError, match="not found"):
        await client.get(NAMESPACES, "", PROXY_NAMESPACE)
    theirs = {"parentRef": {"name": "theirs"}, "controllerName": "example.test/other"}
    patch = {"status": {"parents": [theirs]}}
    await client.patch(ROUTES, "default", "r", patch, "merge", subresource="status")

    # An older release of the definitions, without v1.
    for each in DEFINITIONS:
        spec = each["spec"] | {"versions": [each["spec"]["versions"][1] | {"storage": True}]}
        meta = each["metadata"] | {"annotations": {"api-approved.kubernetes.io": "unapproved"}}
        head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
        await cluster.apply(head | {"metadata": meta, "spec": spec})
    await settle(cluster, *echo("far", "kube-public"), gateway("edge", listener("http")))
    kept, own = (await status(cluster, ROUTES, "r"))["parents"]
    assert (kept, reasons(own)["ResolvedRefs"]) == (theirs, "False RefNotPermitted")
    assert {*reasons(await status(cluster, GATEWAYS, "theirs")).values()} == {"Unknown Pending"}
    url = f"http://{(await status(cluster, GATEWAYS, 'edge'))['addresses'][0]['value']}"
    await settle(cluster, grant("kube-public", "HTTPRoute", "Service"))
    assert (await fetch(cluster, url))[1]["pod"] == "far"
    await client.delete(GRANTS, "kube-public", "grant")
    await settle(cluster)
    assert await fetch(cluster, url) == (500, None)

    await settle(cluster, route("r", rule("far") | {"retry": {"attempts": 2}}))
    _, own = (await status(cluster, ROUTES, "r"))["parents"]
    assert reasons(own)["Accepted"] == "False UnsupportedValue"
    assert await fetch(cluster, url) == (404, None)
    with pytest.raises(ApiError, match="must not be used together with backendRefs"):
        await client.create(ROUTES, route("bad", rule("a", filters=[filter_of("RequestRedirect")])))


async def test_a_definition_that_rejects_the_features_stops_no_gateway(
    podwire_cluster: Cluster,
) -> None:
    cluster, older = podwire_cluster, copy.deepcopy(DEFINITIONS[0])
    names = {"type": "array", "items": {"type": "string"}}
    for version in older["spec"]["versions"]:
        schema = version["schema"]["openAPIV3Schema"]
        schema["properties"]["status"]["properties"] = {"supportedFeatures": names}
    own = resource("GatewayClass", "own", controllerName="podwire.dev/gateway-controller")
    await settle(cluster, older)
    await settle(cluster, own, gateway("edge", listener("http"), of_class="own"))
    assert [*await status(cluster, CLASSES, "own")] == ["conditions"]
    assert reasons(await status(cluster, GATEWAYS, "edge"))["Programmed"] == "True Programmed"
