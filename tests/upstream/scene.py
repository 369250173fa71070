"""An application that uses each add-on: DNS, a load balancer, Ingress, the Gateway and a volume."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire import Cluster

DELIVERED_WITHIN_S: Final = 60.0
RETRY_S: Final = 0.5
SHOP: Final = """\
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web}
spec:
  serviceName: web
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {kubernetes.io/hostname: node-1}
      terminationGracePeriodSeconds: 1
      containers: [{name: web, image: nginx, volumeMounts: [{name: data, mountPath: /data}]}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  nodeSelector: {kubernetes.io/hostname: node-0}
  terminationGracePeriodSeconds: 1
  containers: [{name: client, image: busybox, command: [sleep, infinity]}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  defaultBackend: {service: {name: web, port: {number: 80}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge}
spec: {gatewayClassName: podwire, listeners: [{name: http, protocol: HTTP, port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web}
spec:
  parentRefs: [{name: edge}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
"""


async def new_namespace(cluster: Cluster, name: str) -> str:
    """Create a namespace, and return its name once it accepts pods."""
    await cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    await cluster.wait("serviceaccount/default", "create", namespace=name)
    return name


async def open_shop(cluster: Cluster, namespace: str) -> None:
    """Apply the application, and wait until its Service and cluster DNS are served."""
    await cluster.apply(SHOP, namespace=namespace)
    await cluster.wait("pod/client", namespace=namespace)
    await cluster.wait("service/web", "served", namespace=namespace)
    await cluster.wait("service/kube-dns", "served", namespace="kube-system")


async def until_delivered(cluster: Cluster, target: str, namespace: str) -> None:
    """Wait until the client reaches a target; a proxy and its address appear one after another."""
    last: object = None
    try:
        async with asyncio.timeout(DELIVERED_WITHIN_S):
            while True:
                try:
                    last = trace = await cluster.trace("client", target, namespace=namespace)
                except UsageError as error:
                    last = error
                else:
                    if trace.delivered:
                        return
                await asyncio.sleep(RETRY_S)
    except TimeoutError:
        raise AssertionError(f"{target}: {last}") from None


async def check_cut(cluster: Cluster, namespace: str) -> None:
    """Check that a trace and the diagnosis notice a cut between the client and the application."""
    service = await cluster.get("service/web", namespace=namespace)
    async with cluster.cut("node-0", "node-1"):
        target = service["spec"]["clusterIP"]
        target = f"[{target}]:80" if ":" in target else f"{target}:80"
        assert not (await cluster.trace("client", target, namespace=namespace)).delivered
        assert await cluster.diagnose()
