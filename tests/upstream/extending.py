"""An operator's webhooks and an extension API server in pods, and faults that must block them.

The checks hold for both control planes, on a cluster with two nodes and NetworkPolicies.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import datetime
import json
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web

from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from tests.support.apiserver.extension_server import BASE, GROUP, VERSION, Wardle, server_tls
from tests.support.waiting import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable
    from pathlib import Path

    from podwire import Cluster

    Object = dict[str, Any]
    Probe = Callable[[], Awaitable[bool]]

NODE: Final = "node-1"
API_SERVER: Final = "172.17.4.101/32"
# After this time without a response, a server counts as blocked.
BLOCKED_AFTER_S: Final = 1


def operator() -> web.Application:
    """Return the webhooks of the kind Boat, whose ``size`` is called ``length`` in v2."""

    def hook(respond: Callable[[Object], Object]) -> Callable[[web.Request], Any]:
        async def handle(request: web.Request) -> web.Response:
            review = await request.json()
            asked = review.pop("request")
            return web.json_response(review | {"response": {"uid": asked["uid"], **respond(asked)}})

        return handle

    def mutate(request: Object) -> Object:
        patch = json.dumps([{"op": "add", "path": "/spec/color", "value": "blue"}]).encode()
        return {"allowed": True, "patchType": "JSONPatch", "patch": _base64(patch)}

    def validate(request: Object) -> Object:
        if request["object"]["spec"]["size"] > 0:
            return {"allowed": True}
        return {"allowed": False, "status": {"message": "a boat needs a size"}}

    def convert(request: Object) -> Object:
        version = request["desiredAPIVersion"]
        old, new = ("size", "length") if version.endswith("v2") else ("length", "size")
        for boat in request["objects"]:
            boat["apiVersion"] = version
            if old in boat.get("spec", {}):
                boat["spec"][new] = boat["spec"].pop(old)
        return {"result": {"status": "Success"}, "convertedObjects": request["objects"]}

    app = web.Application()
    for respond in (mutate, validate, convert):
        app.router.add_post(f"/{respond.__name__}", hook(respond))
    return app


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _operator_objects(namespace: str, bundle: bytes) -> list[Object]:
    def client_config(path: str) -> Object:
        service = {"namespace": namespace, "name": "operator", "path": path}
        return {"service": service, "caBundle": _base64(bundle)}

    def configuration(kind: str, path: str) -> Object:
        rule = {"apiGroups": ["example.org"], "apiVersions": ["v1"], "resources": ["boats"]}
        webhook = {
            "name": "boats.example.org",
            "clientConfig": client_config(path),
            "rules": [rule | {"operations": ["CREATE"]}],
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
        }
        return {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": f"{kind}WebhookConfiguration",
            "metadata": {"name": "boats"},
            "webhooks": [webhook],
        }

    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    conversion = {"clientConfig": client_config("/convert"), "conversionReviewVersions": ["v1"]}
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "boats.example.org"},
        "spec": {
            "group": "example.org",
            "scope": "Namespaced",
            "names": {"plural": "boats", "kind": "Boat"},
            "versions": [
                {"name": name, "served": True, "storage": name == "v1", "schema": schema}
                for name in ("v1", "v2")
            ],
            "conversion": {"strategy": "Webhook", "webhook": conversion},
        },
    }
    webhooks = [configuration("Mutating", "/mutate"), configuration("Validating", "/validate")]
    return [*webhooks, definition]


@contextlib.asynccontextmanager
async def _served(
    cluster: Cluster, app: web.Application, name: str, namespace: str, directory: Path
) -> AsyncIterator[bytes]:
    """Run an application as a pod behind a Service; yield the CA of its certificate."""
    published = await cluster.get("cm/extension-apiserver-authentication", namespace="kube-system")
    client_ca = published["data"]["requestheader-client-ca-file"]
    now = datetime.datetime.now(datetime.UTC)
    tls, bundle = server_tls(directory, [f"{name}.{namespace}.svc"], client_ca, now)
    async with cluster.serve(
        app, name=name, port=443, tls=tls, node=NODE, namespace=namespace, grace_period=1
    ):
        yield bundle


@contextlib.asynccontextmanager
async def _applied(cluster: Cluster, objects: list[Object], namespace: str) -> AsyncIterator[None]:
    await cluster.apply(objects, namespace=namespace)
    try:
        yield
    finally:
        for each in objects:
            await cluster.delete(f"{each['kind']}/{each['metadata']['name']}", namespace=namespace)


async def _check_faults(cluster: Cluster, pod: str, namespace: str, probe: Probe) -> None:
    """A cut blocks even an open connection; a policy blocks new ones unless it admits them."""

    async def responds() -> bool:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(BLOCKED_AFTER_S):
                return await probe()
        return False

    await cluster.until(responds, timeout=DEADLINE_S)
    async with cluster.cut(NODE, "controlplane"):
        assert not await responds()
    await cluster.until(responds, timeout=DEADLINE_S)

    async def is_blocked() -> bool:
        await cluster.reset(pod, namespace=namespace, may_miss=True)  # none may be open
        # The first request may still fail on the connection that was reset.
        return not await responds() and not await responds()

    def policy(*ingress: Object) -> Object:
        return {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": pod},
            "spec": {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": list(ingress)},
        }

    async with _applied(cluster, [policy()], namespace):
        await cluster.until(is_blocked, timeout=DEADLINE_S)
        admitting = policy({"from": [{"ipBlock": {"cidr": API_SERVER}}]})
        await cluster.apply(admitting, namespace=namespace)
        await cluster.until(responds, timeout=DEADLINE_S)


async def check_operator(cluster: Cluster, namespace: str, directory: Path) -> None:
    """Check a mutating, a validating and a conversion webhook."""
    boats = f"/apis/example.org/VERSION/namespaces/{namespace}/boats"

    async def create(size: int, *, is_dry: bool = True) -> Object:
        boat = {"apiVersion": "example.org/v1", "kind": "Boat", "metadata": {"name": "ark"}}
        response = await client.raw(
            "POST",
            boats.replace("VERSION", "v1"),
            params={"dryRun": "All"} if is_dry else {},
            body=json.dumps(boat | {"spec": {"size": size}}).encode(),
            headers={"Content-Type": "application/json"},
        )
        result: Object = json.loads(response.body)
        return result

    async def is_validated() -> bool:
        return "a boat needs a size" in (await create(0)).get("message", "")

    async with (
        RestClient(KubeConfig.from_file(cluster.kubeconfig)) as client,
        _served(cluster, operator(), "operator", namespace, directory) as bundle,
        _applied(cluster, _operator_objects(namespace, bundle), namespace),
    ):
        await cluster.wait("crd/boats.example.org", "condition=Established")
        await cluster.until(is_validated, timeout=DEADLINE_S)
        assert (await create(3, is_dry=False))["spec"] == {"size": 3, "color": "blue"}
        converted = await client.raw("GET", boats.replace("VERSION", "v2") + "/ark")
        assert json.loads(converted.body)["spec"] == {"length": 3, "color": "blue"}
        await client.raw("DELETE", boats.replace("VERSION", "v1") + "/ark")
        await _check_faults(cluster, "operator", namespace, is_validated)


async def check_extension_server(cluster: Cluster, namespace: str, directory: Path) -> None:
    """Check an aggregated API."""
    wardle = Wardle()

    async def responds() -> bool:
        return (await client.raw("GET", f"{BASE}/flunders")).status == 200

    async with (
        RestClient(KubeConfig.from_file(cluster.kubeconfig)) as client,
        _served(cluster, wardle.application(), "wardle", namespace, directory) as bundle,
    ):
        api_service = {
            "apiVersion": "apiregistration.k8s.io/v1",
            "kind": "APIService",
            "metadata": {"name": f"{VERSION}.{GROUP}"},
            "spec": {
                "group": GROUP,
                "version": VERSION,
                "groupPriorityMinimum": 1000,
                "versionPriority": 15,
                "service": {"namespace": namespace, "name": "wardle"},
                "caBundle": _base64(bundle),
            },
        }
        async with _applied(cluster, [api_service], namespace):
            await cluster.wait(f"apiservice/{VERSION}.{GROUP}", "condition=Available")
            await cluster.until(responds, timeout=DEADLINE_S)
            callers = {
                (dict(headers).get("X-Remote-User"), certificate)
                for path, headers, certificate in wardle.asked
                if path == f"{BASE}/flunders"
            }
            assert ("kubernetes-admin", "front-proxy-client") in callers
            await _check_faults(cluster, "wardle", namespace, responds)


def _rejecting_webhook(namespace: str, client_config: Object) -> Object:
    """Return a configuration that sends the creation of a namespace's ConfigMaps to a webhook."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
    webhook = {
        "name": "configmaps.example.org",
        "clientConfig": client_config,
        "rules": [rule | {"operations": ["CREATE"]}],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": namespace},
        "webhooks": [webhook],
    }


async def until_rejected(
    cluster: Cluster, namespace: str, where: Object, bundle: bytes, reason: str
) -> None:
    """Register the webhook at a ``url`` or ``service``, and wait until it rejects a ConfigMap."""

    async def is_rejected() -> bool:
        response = await client.raw(
            "POST",
            f"/api/v1/namespaces/{namespace}/configmaps",
            params={"dryRun": "All"},
            body=b'{"metadata": {"name": "probe"}}',
            headers={"Content-Type": "application/json"},
        )
        return f"denied the request: {reason}".encode() in response.body

    configuration = _rejecting_webhook(namespace, where | {"caBundle": _base64(bundle)})
    async with (
        RestClient(KubeConfig.from_file(cluster.kubeconfig)) as client,
        _applied(cluster, [configuration], namespace),
    ):
        await cluster.until(is_rejected, timeout=DEADLINE_S)
