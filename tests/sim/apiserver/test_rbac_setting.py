"""RBAC is on unless a binding says otherwise, and a denial explains how to lift it."""

from __future__ import annotations

import os
import shlex
import ssl
from pathlib import Path

import aiohttp
import pytest

from podwire import Cluster, UsageError
from podwire.emulator.kube.client.denials import recent_denials
from podwire.testing.report.builder import sections

SMALL = {"time": "virtual", "nodes": 1, "dns": False}
pytestmark = [pytest.mark.slow, pytest.mark.podwire(**SMALL)]

SECRETS = "/api/v1/namespaces/kube-system/secrets"
ROBOT = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "robot"}}


async def status_of(path: str) -> int:
    """Send a request as the service account of the pod in which this runs."""
    own = Path("/var/run/secrets/kubernetes.io/serviceaccount")
    context = ssl.create_default_context(cadata=(own / "ca.crt").read_text())
    headers = {"Authorization": f"Bearer {(own / 'token').read_text()}"}
    url = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}{path}"
    async with aiohttp.ClientSession(headers=headers) as http, http.get(url, ssl=context) as reply:
        return reply.status


@pytest.mark.parametrize(
    "status",
    [
        403,
        pytest.param(200, id="off", marks=pytest.mark.podwire(**SMALL, rbac=False)),
        pytest.param(200, id="2018", marks=pytest.mark.podwire(**SMALL, era="2018")),
    ],
)
async def test_a_pod_without_a_role(podwire_cluster: Cluster, status: int) -> None:
    assert await podwire_cluster.call(status_of, SECRETS) == status


@pytest.mark.parametrize(
    "path", [SECRETS, "/apis/apps/v1/deployments", "/api/v1/nodes/node-0/status", "/metrics"]
)
async def test_the_commands_of_a_denial_allow_only_its_account(
    podwire_cluster: Cluster, path: str
) -> None:
    cluster = podwire_cluster
    await cluster.apply(ROBOT)
    assert await cluster.call(status_of, path, service_account="robot") == 403
    (denial,) = await recent_denials(cluster._api.client)
    shown = (await sections(cluster))["denied API requests"]
    assert 'User "system:serviceaccount:default:robot" cannot' in shown
    for command in denial.commands:
        assert command in shown
        done = await cluster.exec("node-0", *shlex.split(command))
        assert done.exit_code == 0, done.stderr
    assert await cluster.call(status_of, path, service_account="robot") == 200
    assert await cluster.call(status_of, path) == 403


async def test_a_call_rejects_a_pod_of_another_account(podwire_cluster: Cluster) -> None:
    await podwire_cluster.apply(ROBOT)
    async with podwire_cluster.session(pod="client"):
        with pytest.raises(UsageError, match="has the service account 'default'"):
            await podwire_cluster.call(status_of, SECRETS, pod="client", service_account="robot")
