"""The controllers of token Secrets and of aggregated roles, with the API server."""

from __future__ import annotations

import asyncio
import base64
import json
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=1, dns=False)]


async def until(cluster: Cluster, name: str, holds: Callable[[Any], Any]) -> Any:
    async with asyncio.timeout(60):
        while not holds(obj := await cluster.get(name)):
            await asyncio.sleep(0.1)
    return obj


async def test_deleting_a_secret_revokes_only_its_token(podwire_cluster: Cluster) -> None:
    cluster, tokens = podwire_cluster, []
    for name in ("a", "b"):
        metadata = {"name": name, "annotations": {"kubernetes.io/service-account.name": "default"}}
        head = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata}
        await cluster.apply(head | {"type": "kubernetes.io/service-account-token"})
        secret = await until(cluster, f"secret/{name}", lambda obj: obj.get("data"))
        tokens.append(base64.b64decode(secret["data"]["token"]).decode())
    await cluster.delete("secret/a")
    found = []
    for token in tokens:
        reply = await cluster._api.client.raw(
            "POST",
            "/apis/authentication.k8s.io/v1/tokenreviews",
            body=json.dumps({"spec": {"token": token}}).encode(),
            headers={"Content-Type": "application/json"},
        )
        found.append(json.loads(reply.body)["status"].get("error"))
    assert found == ["[invalid bearer token, service account token has been invalidated]", None]


async def test_a_role_that_selects_nothing_keeps_only_its_own_rules(
    podwire_cluster: Cluster,
) -> None:
    def role(name: str, path: str, **labels: str) -> dict[str, Any]:
        head = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole"}
        rules = [{"verbs": ["get"], "nonResourceURLs": [path]}]
        return head | {"metadata": {"name": name, "labels": labels}, "rules": rules}

    cluster, part = podwire_cluster, role("part", "/part", of="b")
    for name in ("a", "b"):
        selectors = {"clusterRoleSelectors": [{"matchLabels": {"of": name}}]}
        await cluster.apply(role(name, "/own") | {"aggregationRule": selectors})
    await cluster.apply(part)
    await until(cluster, "clusterrole/b", lambda obj: obj["rules"] == part["rules"])
    await cluster.delete("clusterrole/part")
    await until(cluster, "clusterrole/b", lambda obj: not obj.get("rules"))
    assert (await cluster.get("clusterrole/a"))["rules"] == role("a", "/own")["rules"]
