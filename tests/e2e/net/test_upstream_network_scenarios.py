"""Scenarios from Kubernetes' own network tests, run with its test image."""

from __future__ import annotations

import contextlib
import http.client
import json
from typing import TYPE_CHECKING
from urllib.parse import urlencode

import pytest
import yaml

from tests.support.builders import pod
from tests.support.harness import Podwire, wait_for
from tests.support.net.udp_requests import hostname_request

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

AGNHOST = "registry.k8s.io/e2e-test-images/agnhost:2.47"
CLIENT_PORT = 31090
NODES = ("node-0", "node-1")
SERVICE = """
apiVersion: v1
kind: Service
metadata: {{name: {name}}}
spec: {{type: {type}, selector: {{app: {name}}}, ports: {ports}}}
---
"""
# nettest finds its peers in the Endpoints of its Service.
NETTEST_ROLE = """
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: nettest}
rules: [{apiGroups: [""], resources: [endpoints], resourceNames: [nettest], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: nettest}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: nettest}
subjects: [{kind: ServiceAccount, name: default, namespace: default}]
---
"""
HTTP_AND_UDP = (
    "[{name: http, port: 80, targetPort: 8083}, "
    "{name: udp, port: 90, protocol: UDP, targetPort: 8081}]"
)


def agnhost(name: str, app: str, *args: str, node: str = "") -> str:
    """Return a pod as a YAML document."""
    manifest = pod(name, node, app=app, image=AGNHOST, args=args, terminationGracePeriodSeconds=0)
    return f"{yaml.safe_dump(manifest)}---\n"


@pytest.fixture(scope="module")
def cluster(home: Path) -> Iterator[Podwire]:
    """Two nodes; a pod on each, ``client`` to ask others and ``host`` in its node's network."""
    podwire = Podwire(home, "scenarios", builtin_kubectl=True)
    podwire.dns = True
    podwire.podwire("up", "--nodes", "2", "--detach")
    podwire.env["KUBECONFIG"] = str(home / "scenarios" / "kubeconfig")
    try:
        servers = (
            agnhost(f"netserver-{at}", "netserver", "netexec", "--http-port=8083", node=node)
            for at, node in enumerate(NODES)
        )
        manifests = (
            NETTEST_ROLE,
            *servers,
            agnhost("client", "client", "netexec", node="node-0"),
            agnhost("account", "account", "inclusterclient", "--poll-interval=1"),
            agnhost("nettest", "nettest", "nettest", "--peers=1"),
            SERVICE.format(name="nettest", type="ClusterIP", ports="[{port: 8080}]"),
            SERVICE.format(name="netserver", type="NodePort", ports=HTTP_AND_UDP),
            SERVICE.format(
                name="client", type="NodePort", ports=f"[{{port: 8080, nodePort: {CLIENT_PORT}}}]"
            ),
            SERVICE.format(name="endpoint", type="ClusterIP", ports="[{port: 80}]"),
        )
        podwire.kubectl("apply", "-f", "-", stdin="".join(manifests))
        podwire.kubectl("wait", "--for=condition=Ready", "pod", "--all", "--timeout=40s")
        podwire.env["NODE"] = podwire.status()["nodes"][0]["underlay"]
        wait_for("names resolve", lambda: resolves(podwire))
        yield podwire
    finally:
        podwire.podwire("down")


def resolves(cluster: Podwire) -> bool:
    with contextlib.suppress(OSError, http.client.HTTPException):
        return bool(dial(cluster, "netserver", 80, "hostname"))
    return False


def dial(
    cluster: Podwire, host: str, port: int, request: str, *, protocol: str = "http", tries: int = 1
) -> set[str]:
    """Return the pods that respond to the pod ``client``, according to its /dial."""
    query = urlencode(
        {"host": host, "port": port, "request": request, "protocol": protocol, "tries": tries}
    )
    # From outside, which takes less than kubectl exec.
    connection = http.client.HTTPConnection(cluster.env["NODE"], CLIENT_PORT, timeout=30)
    with contextlib.closing(connection):
        connection.request("GET", f"/dial?{query}")
        said = connection.getresponse().read().decode()
    return set(json.loads(said).get("responses", ())) if said.startswith("{") else set()


def test_a_service_serves_a_basic_endpoint_from_pods(cluster: Podwire) -> None:
    address = cluster.get("service", "endpoint")["spec"]["clusterIP"]

    def add(name: str) -> None:
        manifest = agnhost(name, "endpoint", "netexec", "--http-port=80")
        cluster.kubectl("apply", "-f", "-", stdin=manifest)

    def remove(name: str) -> None:
        gone = cluster.get("pod", name)["status"]["podIP"]
        cluster.kubectl("delete", "pod", name, "--now")
        # Until then, some of the client's connections go to the deleted pod.
        wait_for(
            f"no rule leads to {name}",
            lambda: f"{gone}:80" not in cluster.node("node-0", "iptables-save", "-t", "nat").out,
        )

    def served_by(*names: str, host: str = "endpoint") -> None:
        # Rejections are rate-limited: as in Linux, a node sends one per second.
        tries = 10 * len(names) or 1
        wait_for(
            f"{host} is served by {names or 'nobody'}",
            lambda: dial(cluster, host, 80, "hostname", tries=tries) == set(names),
        )

    served_by()
    add("pod1")
    served_by("pod1")
    add("pod2")
    served_by("pod1", "pod2")
    served_by("pod1", "pod2", host=address)
    remove("pod1")
    served_by("pod2")
    remove("pod2")
    served_by()


@pytest.mark.parametrize("protocol", ["http", "udp"])
def test_services_function_for_nodes_and_pods(cluster: Podwire, protocol: str) -> None:
    service = cluster.get("service", "netserver")["spec"]
    port = next(each for each in service["ports"] if each["name"] == protocol)
    node_ip = cluster.get("pod", "netserver-1")["status"]["hostIP"]
    everyone = {"netserver-0", "netserver-1"}
    for host, number in ((service["clusterIP"], port["port"]), (node_ip, port["nodePort"])):
        assert dial(cluster, host, number, "hostname", protocol=protocol, tries=20) == everyone
        ask = f"curl -s http://{host}:{number}/hostname"
        if protocol == "udp":
            ask = hostname_request(host, number)
        script = f"for i in $(seq 6); do {ask}; echo; done"
        said = cluster.node("node-0", "sh", "-c", script).out
        assert len(said.split()) == 6
        assert set(said.split()) <= everyone


def test_session_affinity_can_be_switched_on_and_off(cluster: Podwire) -> None:
    address = cluster.get("service", "netserver")["spec"]["clusterIP"]
    for affinity, answering in (("ClientIP", 1), ("None", 2)):
        patch = json.dumps({"spec": {"sessionAffinity": affinity}})
        cluster.kubectl("patch", "service", "netserver", "-p", patch)
        wait_for(
            f"{answering} answer with affinity {affinity}",
            lambda wanted=answering: (
                len(dial(cluster, address, 80, "hostname", tries=20)) == wanted
            ),
        )


def test_pods_find_the_api_server_and_each_other(cluster: Podwire) -> None:
    wait_for("nettest passes", lambda: dial(cluster, "nettest", 8080, "status") == {"pass"})
    polls = wait_for(
        "the API server was asked twice",
        lambda: (
            (said := cluster.kubectl("logs", "account").out).count("authz_header=") > 1 and said
        ),
    )
    assert "status=failed" not in polls
