"""A machine's nodes share its hub's few connections, and fail as they would without it."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import wait_for
from tests.support.machines import Hosts

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.machines import Host

NODES = ("node-1", "node-2", "node-3", "node-4")
# The real addresses of the API server and etcd, on every machine.
SERVER = re.compile(r"127\.\d+\.0\.(101:6443|51:2379)")


@pytest.fixture(scope="module")
def hosts() -> Iterator[tuple[Host, Host]]:
    """The first machine has node-0, and the second one ``NODES``."""
    with Hosts() as created:
        a, b = created.add("a"), created.add("b")
        options = ("--rbac", "--timings", "notReadyAfter=3s", "--control-traffic", "host")
        a.podwire("up", "--detach", "--nodes", "1", "--listen", a.ip, *options)
        b.env["PODWIRE_TOKEN"] = a.podwire("machines", "token").out.strip()
        b.podwire("machines", "join", a.ip, "--nodes", str(len(NODES)), "--detach")
        yield a, b


def heartbeats(host: Host) -> dict[str, str]:
    leases = host.get("leases", "-n", "kube-node-lease")["items"]
    return {each["metadata"]["name"]: each["spec"]["renewTime"] for each in leases}


def next_heartbeats(host: Host, *nodes: str) -> dict[str, str]:
    """Wait until each of the nodes has renewed its Lease, and return the times of all."""
    before = heartbeats(host)

    def renewed() -> dict[str, str]:
        now = heartbeats(host)
        return now if all(now[node] != before[node] for node in nodes) else {}

    times: dict[str, str] = wait_for(f"heartbeats of {nodes}", renewed)
    return times


def has_rules(host: Host, node: str, service: str) -> bool:
    return f"default/{service}" in host.node(node, "iptables-save").out


def create_service(host: Host, name: str) -> None:
    host.kubectl("create", "service", "clusterip", name, "--tcp", "80")


def test_a_machine_has_at_most_ten_connections_to_the_servers(hosts: tuple[Host, Host]) -> None:
    a, b = hosts
    next_heartbeats(a, *NODES)
    rows = b.run(["ss", "-Htnp", "state", "established"]).out.splitlines()
    clients = [row for row in rows if SERVER.fullmatch(row.split()[3])]
    unix = b.run(["ss", "-Hxn", "state", "established"]).out.split()
    assert 2 <= len(clients) + sum(word.endswith("/api") for word in unix) <= 10
    assert all("podwire hub" in client for client in clients), clients
    assert sum(word.endswith("/hub") for word in unix) > 4 * len(NODES)


def test_a_pod_uses_the_api_with_its_own_account(hosts: tuple[Host, Host]) -> None:
    a, _ = hosts
    placed = '--overrides={"spec": {"nodeName": "node-4"}}'
    a.kubectl("run", "client", "--image=curlimages/curl", placed, "--command", "--", "sleep", "1d")
    wait_for("the pod", lambda: a.get("pod", "client")["status"]["phase"] == "Running")
    script = (
        "cd /var/run/secrets/kubernetes.io/serviceaccount; curl -sS --cacert ca.crt"
        ' -H "Authorization: Bearer $(cat token)" https://$KUBERNETES_SERVICE_HOST/api/v1/nodes'
    )
    response = a.kubectl("exec", "client", "--", "sh", "-c", script).out
    assert "system:serviceaccount:default:default" in response
    assert "cannot list resource" in response


def test_nodes_that_are_cut_off_or_powered_off_fall_silent(hosts: tuple[Host, Host]) -> None:
    a, b = hosts
    b.podwire("cut", "node-1", "controlplane")
    b.podwire("poweroff", "node-2")
    create_service(a, "during-cut")
    wait_for("the rules of node-3", lambda: has_rules(b, "node-3", "during-cut"))
    before, after = next_heartbeats(a, "node-3"), next_heartbeats(a, "node-3")
    assert [after[node] for node in NODES[:2]] == [before[node] for node in NODES[:2]]
    assert not has_rules(b, "node-1", "during-cut")
    b.podwire("heal")
    next_heartbeats(a, *NODES)
    wait_for("the rules of node-1", lambda: has_rules(b, "node-1", "during-cut"))


def test_nodes_outlast_restarts_of_the_hub_and_the_server(hosts: tuple[Host, Host]) -> None:
    a, b = hosts
    rows = b.run(["ss", "-Htnp", "state", "established"]).out
    b.run(["bash", "-c", 'kill -KILL "$0"', re.findall(r'"podwire hub",pid=(\d+)', rows)[0]])
    create_service(a, "after-hub")
    wait_for("the rules of node-4", lambda: has_rules(b, "node-4", "after-hub"))
    a.podwire("crash", "controlplane")
    a.podwire("heal")
    create_service(a, "after-server")
    wait_for("the rules of node-4", lambda: has_rules(b, "node-4", "after-server"))
    next_heartbeats(a, *NODES)
    assert [node["restarts"] for node in b.status()["nodes"] if node["name"] == "node-4"] == [0]
