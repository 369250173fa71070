"""API servers of 2017 and 2018, as seen by the manifests and clients of that time."""

from __future__ import annotations

import json
import uuid
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

from podwire.emulator.base.eras import ERAS
from tests.support.apiserver.api_servers import TOKEN, api_server

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

OLD = "/apis/extensions/v1beta1/namespaces/default"
LABELS = {"app": "guestbook", "tier": "frontend"}
TEMPLATE = {
    "metadata": {"labels": LABELS},
    "spec": {"containers": [{"name": "c", "image": "nginx"}]},
}
TEMPLATE_SPEC = {"spec": TEMPLATE["spec"]}


class Client:
    """A client of one API server."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session

    async def ask(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        async with self._session.request(method, path, json=body, allow_redirects=False) as answer:
            text = await answer.read()
            return answer.status, json.loads(text) if text else dict(answer.headers)


@pytest.fixture
async def client(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Client]:
    era = getattr(request, "param", "2017")
    async with (
        api_server(tmp_path, behavior=ERAS[era].api_server) as world,
        aiohttp.ClientSession(
            world.url,
            connector=aiohttp.TCPConnector(ssl=False),
            headers={"Authorization": f"Bearer {TOKEN}"},
        ) as session,
    ):
        yield Client(session)


async def test_a_deployment_without_selector_takes_its_template_s_labels(client: Client) -> None:
    manifest = {"metadata": {"name": "frontend"}, "spec": {"template": TEMPLATE}}
    status, made = await client.ask("POST", f"{OLD}/deployments", manifest)
    assert (status, made["apiVersion"]) == (201, "extensions/v1beta1")
    assert made["metadata"]["labels"] == LABELS
    path = "/apis/apps/v1/namespaces/default/deployments/frontend"
    _, today = await client.ask("GET", path)
    assert today["apiVersion"] == "apps/v1"
    assert today["spec"]["selector"] == {"matchLabels": LABELS}


async def test_services_and_pods_are_created_with_the_defaults_of_their_release(
    client: Client,
) -> None:
    core = "/api/v1/namespaces/default"
    service = {"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}}
    _, made = await client.ask("POST", f"{core}/services", service)
    assert made["spec"]["clusterIP"].startswith("10.")
    _, pod = await client.ask("POST", f"{core}/pods", {"metadata": {"name": "p"}, **TEMPLATE_SPEC})
    uid = uuid.UUID(pod["metadata"]["uid"])
    assert (uid.version, f"{uid.node:012x}"[:6]) == (1, "080027")


async def test_an_ingress_is_the_same_in_both_versions(client: Client) -> None:
    backend = {"serviceName": "web", "servicePort": 80}
    spec = {"backend": backend, "rules": [{"http": {"paths": [{"path": "/", "backend": backend}]}}]}
    manifest = {"metadata": {"name": "i"}, "spec": spec}
    status, _ = await client.ask("POST", f"{OLD}/ingresses", manifest)
    assert status == 201
    _, today = await client.ask("GET", "/apis/networking.k8s.io/v1/namespaces/default/ingresses/i")
    service = {"service": {"name": "web", "port": {"number": 80}}}
    assert today["spec"]["defaultBackend"] == service
    assert today["spec"]["rules"][0]["http"]["paths"][0]["backend"] == service
    _, old = await client.ask("GET", f"{OLD}/ingresses/i")
    assert old["spec"]["backend"] == backend
    assert old["spec"]["rules"][0]["http"]["paths"][0]["backend"] == backend


async def test_the_version_is_the_release_s(client: Client) -> None:
    _, version = await client.ask("GET", "/version")
    assert (version["gitVersion"], version["goVersion"]) == ("v1.5.4+coreos.0", "go1.7.4")


async def test_the_old_proxy_path_reaches_the_same_target_as_the_current_one(
    client: Client,
) -> None:
    proxy = "/api/v1/proxy/namespaces/default/services/kubernetes:https"
    status, headers = await client.ask("GET", proxy)
    assert (status, headers["Location"]) == (301, f"{proxy}/")
    old = await client.ask("GET", f"{proxy}/a/b")
    now = "/api/v1/namespaces/default/services/kubernetes:https/proxy"
    assert old == await client.ask("GET", f"{now}/a/b")
    assert (await client.ask("GET", "/api/v1/proxy/namespaces/default/secrets/s/"))[0] == 404


@pytest.mark.parametrize("client", ["modern"], indirect=True)
async def test_the_current_server_has_none_of_the_old_apis(client: Client) -> None:
    assert (await client.ask("GET", f"{OLD}/deployments"))[0] == 404
    assert (await client.ask("GET", "/api/v1/proxy/nodes/n/"))[0] == 404
