"""Ingresses on the emulated network: hosts, paths, TLS, rewrites, and one that is wrong."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import time
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest
from aiohttp import web

from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.resource import CONFIGMAPS, DEPLOYMENTS, EVENTS, INGRESSES
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.userland.workloads.tls_files import self_signed
from tests.support.certificates import names_in, trusting

if TYPE_CHECKING:
    from podwire import Cluster


def ingress(name: str, *paths: tuple[str, str, str], tls: str = "", **notes: str) -> dict[str, Any]:
    rules = [
        {
            "path": path,
            "pathType": kind,
            "backend": {"service": {"name": service, "port": {"number": 80}}},
        }
        for path, kind, service in paths
    ]
    spec: dict[str, Any] = {"rules": [{"host": f"{name}.test", "http": {"paths": rules}}]}
    if tls:
        spec["tls"] = [{"hosts": [f"{name}.test"], "secretName": tls}]
    annotations = {
        f"nginx.ingress.kubernetes.io/{key.replace('_', '-')}": text for key, text in notes.items()
    }
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name, "annotations": annotations},
        "spec": spec,
    }


def says(name: str) -> web.Application:
    async def answer(request: web.Request) -> web.Response:
        proto = request.headers.get("X-Forwarded-Proto")
        return web.Response(text=f"{name} {request.path} {proto} {request.host}")

    app = web.Application()
    app.router.add_route("*", "/{any:.*}", answer)
    return app


async def ask(http: aiohttp.ClientSession, host: str, url: str) -> tuple[int, str]:
    headers = {"Host": f"{host}.test"}
    async with http.get(url, headers=headers, allow_redirects=False, ssl=trusting()) as answer:
        text = answer.headers.get("Location") or (await answer.text()).partition("\n")[0]
        return answer.status, text.strip()


def secret(name: str, certificate: bytes, key: bytes) -> dict[str, Any]:
    data = {"tls.crt": certificate, "tls.key": key}
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name},
        "type": "kubernetes.io/tls",
        "data": {name: base64.b64encode(text).decode() for name, text in data.items()},
    }


async def certified(cluster: Cluster, ip: str, name: str, wanted: str) -> None:
    """Wait until a host has a certificate for that name."""
    found: list[str] = []
    async with asyncio.timeout(10):
        while found != [wanted]:
            _, writer = await cluster.network("shop").open_connection(
                ip, 443, ssl=trusting(), server_hostname=name
            )
            shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
            found = names_in(shown)
            writer.close()
            await asyncio.sleep(0.1)


async def answers(http: aiohttp.ClientSession, url: str) -> None:
    """Wait until the nodes lead to a new address."""
    async with asyncio.timeout(10):
        while True:
            with contextlib.suppress(aiohttp.ClientConnectorError):
                async with http.get(url):
                    return
            await asyncio.sleep(0.1)


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", seed=7, nodes=2)
async def test_an_ingress_leads_to_services(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = podwire_cluster
    await cluster.apply(secret("b", *self_signed("CN=b", ("b.test",), time.time())))
    async with (
        cluster.serve(says("shop"), name="shop", port=80),
        cluster.serve(says("api"), name="api", port=80),
        cluster.session() as http,
    ):
        await cluster.apply(ingress("a", ("/", "Prefix", "shop"), ("/api", "Prefix", "api")))
        await cluster.apply(ingress("b", ("/", "Prefix", "shop"), tls="b"))
        path = ("/v1(/|$)(.*)", "ImplementationSpecific", "api")
        await cluster.apply(ingress("c", path, rewrite_target="/$2"))
        # nginx rejects this one: there is no such variable.
        await cluster.apply(ingress("d", path, rewrite_target="/$nothing"))
        await cluster.apply(ingress("e", ("/", "Prefix", "missing")))
        for name in "abc":
            await cluster.wait(f"ingress/{name}", "jsonpath={.status.loadBalancer.ingress[0].ip}")
        ip = (await cluster.get("ingress/a"))["status"]["loadBalancer"]["ingress"][0]["ip"]
        plain, secure = f"http://{ip}", f"https://{ip}"
        await answers(http, plain)
        assert await ask(http, "a", f"{plain}/x") == (200, "shop /x http a.test")
        assert await ask(http, "a", f"{plain}/api/x") == (200, "api /api/x http a.test")
        assert await ask(http, "a", f"{plain}/apix") == (200, "shop /apix http a.test")
        assert await ask(http, "b", f"{plain}/x?y=1") == (308, "https://b.test/x?y=1")
        assert await ask(http, "b", f"{secure}/x") == (200, "shop /x https b.test")
        assert await ask(http, "c", f"{plain}/v1/x") == (200, "api /x http c.test")
        assert (await ask(http, "c", f"{plain}/x"))[0] == 404
        assert (await ask(http, "d", f"{plain}/v1/x"))[0] == 404
        assert (await ask(http, "e", f"{plain}/"))[0] == 503
        assert (await ask(http, "nobody", f"{plain}/"))[0] == 404
        await certified(cluster, ip, "b.test", "b.test")
        await cluster.apply(secret("b", *self_signed("CN=b", ("renewed.test",), time.time())))
        await certified(cluster, ip, "b.test", "renewed.test")
        # One that is none does not keep the others from changing.
        await cluster.apply(secret("bad", b"no certificate", b"no key"))
        await cluster.apply(ingress("f", ("/", "Prefix", "api"), tls="bad"))
        await cluster.apply(secret("b", *self_signed("CN=b", ("again.test",), time.time())))
        await certified(cluster, ip, "b.test", "again.test")
        await certified(cluster, ip, "f.test", "ingress.local")
        assert await ask(http, "f", f"{secure}/x") == (200, "api /x https f.test")

        # The API server is unreachable when the next Ingress's status is to be updated.
        update, failures = RestClient.update, [ApiUnreachableError("away", sent=False)]

        async def fail_once(client: RestClient, resource: Any, *args: Any, **options: Any) -> Any:
            if resource is INGRESSES and failures:
                raise failures.pop()
            return await update(client, resource, *args, **options)

        monkeypatch.setattr(RestClient, "update", fail_once)
        await cluster.apply(ingress("g", ("/", "Prefix", "api")))
        await cluster.wait("ingress/g", "jsonpath={.status.loadBalancer.ingress[0].ip}")
        assert not failures


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", seed=7, nodes=1)
@pytest.mark.parametrize("has_flag", [True, False], ids=["current", "stored-by-earlier-release"])
async def test_the_controller_follows_its_config_map(
    podwire_cluster: Cluster, *, has_flag: bool
) -> None:
    cluster, client = podwire_cluster, podwire_cluster._api.client
    config_map = (CONFIGMAPS, "ingress-nginx", "ingress-nginx-controller")
    async with cluster.serve(says("shop"), name="shop", port=80), cluster.session() as http:
        await cluster.apply(ingress("a", ("/", "Prefix", "shop")))
        await cluster.apply(ingress("b", ("/", "Prefix", "shop"), proxy_body_size="1m"))
        await cluster.wait("ingress/b", "jsonpath={.status.loadBalancer.ingress[0].ip}")
        ip = (await cluster.get("ingress/b"))["status"]["loadBalancer"]["ingress"][0]["ip"]
        if not has_flag:
            deployment = await client.get(DEPLOYMENTS, *config_map[1:])
            args = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
            args.remove("--configmap=$(POD_NAMESPACE)/ingress-nginx-controller")
            await client.update(DEPLOYMENTS, deployment)
            await asyncio.sleep(120)  # of virtual time

        async def statuses() -> list[int]:
            await asyncio.sleep(5)  # of virtual time
            found = []
            for host in ("a.test", "b.test"):
                headers = {"Host": host, "Connection": "close"}
                async with http.post(f"http://{ip}", data=bytes(2000), headers=headers) as response:
                    found.append(response.status)
            return found

        assert await statuses() == [200, 200]
        await client.patch(*config_map, {"data": {"proxy-body-size": "1k", "use-gzip": "true"}})
        assert await statuses() == [413, 200]
        events = (await client.list(EVENTS)).items
        (warning,) = [each["message"] for each in events if each["reason"] == "NotEmulated"]
        assert warning.startswith("the key use-gzip is not emulated")
        await client.delete(*config_map)
        assert await statuses() == [200, 200]
