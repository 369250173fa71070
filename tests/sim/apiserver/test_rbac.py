"""The cluster's own programs have the rights they need, Weave's daemons among them."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.kube.client.denials import recent_denials

if TYPE_CHECKING:
    from podwire import Cluster

WORKLOADS = """
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec: &web
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: nginx
        envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: key}}]
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}, data: {A: b}}
---
{apiVersion: v1, kind: Secret, metadata: {name: key, namespace: shop}, stringData: {B: c}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: redis, volumeMounts: [{name: data, mountPath: /data}]}]}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent, namespace: shop}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {containers: [{name: agent, image: nginx}]}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: clean, namespace: shop}
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: clean, image: busybox, command: ["true"]}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: shop}
spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web, namespace: shop}
spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: few, namespace: shop}
spec: {hard: {pods: "20"}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{ports: [{port: 80}]}]}
"""


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2, network="weave")
async def test_system_components_have_the_permissions_they_need(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(WORKLOADS)
    for name in ("deployment/web", "statefulset/db", "daemonset/agent"):
        await cluster.wait(name, namespace="shop")
    await asyncio.sleep(61)
    await cluster.delete("node/node-1")
    await cluster.delete("namespace/shop")
    await cluster.wait("namespace/shop", "delete")
    assert await recent_denials(cluster._api.client) == []
