"""Cluster DNS: names of Services in pods, over real packets."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.net.outside_names import HERE, LONG, outside_names

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

WEB = """
apiVersion: v1
kind: Pod
metadata: {name: web-0, labels: {app: web}}
spec: {hostname: web-0, subdomain: db, containers: [{name: nginx, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: web}, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: tools}
spec: {containers: [{name: tools, image: nicolaka/netshoot, command: [sleep, "9999"]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: client, labels: {app: client}}
spec: {containers: [{name: client, image: busybox, command: [sleep, "9999"]}]}
"""
REDIS = """
apiVersion: v1
kind: Service
metadata: {name: redis-master}
spec: {selector: {app: redis-master}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: Pod
metadata: {name: redis-master, labels: {app: redis-master}}
spec: {containers: [{name: master, image: "registry.k8s.io/redis:e2e"}]}
---
apiVersion: v1
kind: Pod
metadata: {name: redis-slave}
spec: {containers: [{name: slave, image: "gcr.io/google_samples/gb-redisslave:v1"}]}
"""
NO_DNS = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: only-http}
spec:
  podSelector: {matchLabels: {app: client}}
  policyTypes: [Egress]
  egress: [{ports: [{port: 80}]}]
"""


@pytest.fixture(scope="module")
def outside() -> Iterator[int]:
    """The port of a name server for names outside the cluster."""
    with outside_names() as port:
        yield port


@pytest.fixture(scope="module")
def cluster(home: Path, outside: int) -> Iterator[Podwire]:
    podwire = Podwire(home, "dns", builtin_kubectl=True)
    podwire.dns = True
    file = f"network: calico\nnodes: 2\nexternalDNS: {HERE}:{outside}\n"
    podwire.podwire("up", "-", "--detach", stdin=file)
    podwire.env["KUBECONFIG"] = str(home / "dns" / "kubeconfig")
    try:
        podwire.kubectl("apply", "-f", "-", stdin=WEB)
        wait = ("wait", "--for=condition=Ready", "pod", "--all", "--timeout=60s")
        podwire.kubectl(*wait)
        wait_for(
            "the DNS pods are there",
            lambda: len(podwire.get("pods", "-n", "kube-system")["items"]) == 2,
        )
        podwire.kubectl(*wait, "-n", "kube-system")
        yield podwire
    finally:
        podwire.podwire("down")


def in_pod(cluster: Podwire, pod: str, *argv: str) -> str:
    return cluster.kubectl("exec", pod, "--", *argv, check=False).out


def test_a_new_service_resolves(cluster: Podwire) -> None:
    cluster.kubectl("expose", "pod", "web-0", "--name", "web", "--port", "80")
    page = wait_for("web resolves", lambda: in_pod(cluster, "client", "wget", "-qO-", "http://web"))
    assert "Welcome to nginx!" in page
    address = cluster.get("service", "web")["spec"]["clusterIP"]
    assert in_pod(cluster, "tools", "dig", "+search", "+short", "web") == f"{address}\n"
    name = in_pod(cluster, "tools", "dig", "+short", "-x", address)
    assert name == "web.default.svc.cluster.local.\n"


def test_a_pod_of_a_headless_service_resolves(cluster: Podwire) -> None:
    address = cluster.get("pod", "web-0")["status"]["podIP"]
    said = in_pod(cluster, "tools", "host", "-t", "srv", "_http._tcp.db")
    target = "web-0.db.default.svc.cluster.local"
    assert said == f"_http._tcp.db.default.svc.cluster.local has SRV record 0 100 80 {target}.\n"
    assert in_pod(cluster, "tools", "host", "web-0.db").startswith(
        f"{target} has address {address}"
    )


def test_a_redis_replica_finds_its_master_by_name(cluster: Podwire) -> None:
    cluster.kubectl("apply", "-f", "-", stdin=REDIS)
    cluster.kubectl("wait", "--for=condition=Ready", "pod", "redis-master", "redis-slave")
    assert in_pod(cluster, "redis-master", "redis-cli", "set", "messages", ",hello") == "OK\n"
    get = ("redis-cli", "get", "messages")
    wait_for("the replica follows", lambda: in_pod(cluster, "redis-slave", *get) == ",hello\n")
    # A master that comes back is empty, and so are its replicas.
    cluster.kubectl("delete", "pod", "redis-master")
    cluster.kubectl("apply", "-f", "-", stdin=REDIS)
    wait_for("the replica is empty", lambda: in_pod(cluster, "redis-slave", *get) == "\n")


def test_external_names_are_resolved_by_the_chosen_server(cluster: Podwire) -> None:
    assert in_pod(cluster, "tools", "dig", "+short", "shop.example") == "192.0.2.7\n"
    assert cluster.node("node-0", "getent", "hosts", "shop.example").out.startswith("192.0.2.7 ")
    # The response is too long for UDP.
    said = in_pod(cluster, "tools", "dig", "long.example")
    assert said.startswith(";; Truncated, retrying in TCP mode.\n")
    assert f"ANSWER: {len(LONG)}," in said


def test_a_policy_without_port_53_breaks_dns(cluster: Podwire) -> None:
    cluster.kubectl("apply", "-f", "-", stdin=NO_DNS)
    try:
        wait_for(
            "the policy drops questions",
            lambda: "no servers" in in_pod(cluster, "client", "nslookup", "-timeout=1", "db"),
        )
    finally:
        cluster.kubectl("delete", "networkpolicy", "only-http")
    wait_for("names are back", lambda: "Name:" in in_pod(cluster, "client", "nslookup", "db"))


def test_an_invalid_corefile_stops_the_server_with_the_line_number(cluster: Podwire) -> None:
    system = ("-n", "kube-system")
    patch = json.dumps({"data": {"Corefile": ".:53 {\n    frobnicate\n}\n"}})
    cluster.kubectl(*system, "patch", "configmap", "coredns", "-p", patch)
    cluster.kubectl(*system, "rollout", "restart", "deployment", "coredns")

    def failed() -> list[str]:
        pods = cluster.get("pods", *system)["items"]
        return [
            pod["metadata"]["name"]
            for pod in pods
            if any(each["restartCount"] for each in pod["status"].get("containerStatuses", []))
        ]

    name = wait_for("a DNS pod fails", failed)[0]
    said = cluster.kubectl(*system, "logs", name, "--previous").out
    error = "Error during parsing: Unknown directive 'frobnicate'"
    assert said == f"/etc/coredns/Corefile:2 - {error}\n"
    # The old pods serve on.
    assert "Name:" in in_pod(cluster, "client", "nslookup", "db")


def test_a_user_service_replaces_the_cluster_dns_service(cluster: Podwire) -> None:
    address = cluster.get("service", "kube-dns", "-n", "kube-system")["spec"]["clusterIP"]
    cluster.kubectl("create", "service", "clusterip", "mine", "--tcp=53", f"--clusterip={address}")
    assert cluster.get("service", "mine")["spec"]["clusterIP"] == address
    found = cluster.kubectl("get", "service", "kube-dns", "-n", "kube-system", check=False)
    assert "not found" in found.err
    line = "cluster DNS: Service default/mine, which replaced kube-system/kube-dns"
    assert line in cluster.podwire("status").out
