"""The API server reaches pods that have only an IPv6 address."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.e2e

BASE = "/api/v1/namespaces/default"
WEB = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  default.conf: 'server { listen [::]:80; return 200 "$remote_addr"; }'
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  volumes: [{name: conf, configMap: {name: web}}]
  containers:
  - name: web
    image: nginx
    volumeMounts: [{name: conf, mountPath: /etc/nginx/conf.d}]
    readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}
"""


@pytest.mark.podwire(nodes=1, dns=False, ip_family="ipv6")
async def test_proxy_and_port_forward(podwire_cluster: Cluster) -> None:
    client = podwire_cluster._api.client
    await podwire_cluster.apply(WEB)
    await podwire_cluster.wait("pod/web")
    socket = await client.web_socket(
        f"{BASE}/pods/web/portforward", params=[("ports", "80")], protocols=("v4.channel.k8s.io",)
    )
    async with socket, asyncio.timeout(60):
        await socket.send_bytes(b"\0GET / HTTP/1.0\r\n\r\n")
        frames = [message.data async for message in socket]
    assert b"".join(each[1:] for each in frames if each[0] == 0).endswith(b"\r\n\r\n::1")

    assert (await client.raw("GET", f"{BASE}/pods/web:80/proxy/")).body.startswith(b"fd00:")
    address = (await podwire_cluster.get("pod/web"))["status"]["podIP"]
    refused = await client.raw("GET", f"{BASE}/pods/web:9/proxy/")
    assert f"dial tcp [{address}]:9: connect: connection refused" in refused.body.decode()
