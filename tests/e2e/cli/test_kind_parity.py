"""A cluster of ``podwire kind`` allows and provides no more than a cluster of kind."""

from __future__ import annotations

import os
import shutil
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e
DEADLINE_S = 60
CONFIG = "{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4, nodes: [{}, {role: worker}]}"
WORKLOADS = """
kind: Pod
apiVersion: v1
metadata: {name: web, labels: {app: web}}
spec:
  containers: [{name: web, image: nginx, volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
kind: PersistentVolumeClaim
apiVersion: v1
metadata: {name: data}
spec:
  storageClassName: standard
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
kind: Ingress
apiVersion: networking.k8s.io/v1
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
---
kind: Service
apiVersion: v1
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
"""
CLIENT = """
---
kind: Pod
apiVersion: v1
metadata: {name: NAME, labels: {app: NAME}}
spec: {nodeName: NODE, containers: [{name: c, image: nicolaka/netshoot, command: [sleep, "999"]}]}
"""
POLICY = """
kind: NetworkPolicy
apiVersion: networking.k8s.io/v1
metadata: {name: web}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{podSelector: {matchLabels: {app: ALLOWED}}}]}]
"""
METRICS = """
kind: APIService
apiVersion: apiregistration.k8s.io/v1
metadata: {name: v1beta1.metrics.k8s.io}
spec:
  group: metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {namespace: kube-system, name: metrics-server}
"""


@pytest.fixture(scope="module")
def kind(home: Path) -> Iterator[Podwire]:
    """A control plane and a worker, with a server on the worker and a client on each."""
    podwire = Podwire(home, f"k{os.getpid()}")
    if shutil.which("kubectl", path=podwire.env["PATH"]) is None:
        pytest.skip("kubectl is not installed")
    podwire.env["KUBECONFIG"] = str(home / "config")
    name = podwire.name
    try:
        podwire.subcommand("kind", "create", "cluster", "-n", name, "--config", "-", stdin=CONFIG)
        clients = "".join(
            CLIENT.replace("NAME", pod).replace("NODE", f"{name}-{role}")
            for pod, role in (("near", "worker"), ("far", "control-plane"))
        )
        podwire.kubectl("create", "-f", "-", stdin=WORKLOADS + clients)
        podwire.kubectl("wait", "pods", "--all", "--for=condition=Ready", "--timeout=60s")
        yield podwire
    finally:
        podwire.subcommand("kind", "delete", "cluster", "-n", name)


def test_a_service_account_has_no_rights(kind: Podwire) -> None:
    account = "--as=system:serviceaccount:default:default"
    assert "Forbidden" in kind.kubectl("get", "secrets", account, check=False).err


def test_the_only_storage_class_is_standard(kind: Podwire) -> None:
    (found,) = kind.get("storageclasses")["items"]
    assert found["metadata"]["name"] == "standard"
    assert found["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true"
    assert [found[key] for key in ("provisioner", "volumeBindingMode", "reclaimPolicy")] == [
        "rancher.io/local-path",
        "WaitForFirstConsumer",
        "Delete",
    ]


def test_policies_hold_on_one_node_and_across_nodes(kind: Podwire) -> None:
    address = kind.get("service", "web")["spec"]["clusterIP"]

    def reaches(pod: str) -> bool:
        return not kind.kubectl("exec", pod, "--", "curl", "-sm1", address, check=False).code

    for allowed, denied in (("near", "far"), ("far", "near")):
        wait_for(f"{denied} reaches the server", lambda pod=denied: reaches(pod), DEADLINE_S)
        kind.kubectl("create", "-f", "-", stdin=POLICY.replace("ALLOWED", allowed))
        wait_for(f"{denied} is blocked", lambda pod=denied: not reaches(pod), DEADLINE_S)
        wait_for(f"{allowed} is allowed", lambda pod=allowed: reaches(pod), DEADLINE_S)
        assert not reaches(denied)
        kind.kubectl("delete", "networkpolicy", "web")


def test_nothing_serves_ingresses_or_load_balancers(kind: Podwire) -> None:
    assert kind.get("ingressclasses")["items"] == []
    assert "ingress-nginx" not in kind.kubectl("get", "namespaces").out
    assert not kind.get("service", "web")["status"]["loadBalancer"]


def test_metrics_need_the_api_service_of_metrics_server(kind: Podwire) -> None:
    def are_served() -> bool:
        path = "/apis/metrics.k8s.io/v1beta1/nodes"
        return not kind.kubectl("get", "--raw", path, check=False).code

    assert not are_served()
    kind.kubectl("create", "-f", "-", stdin=METRICS)
    wait_for("metrics are served", are_served, DEADLINE_S)
    kind.kubectl("delete", "-f", "-", stdin=METRICS)
    wait_for("metrics are gone", lambda: not are_served(), DEADLINE_S)
