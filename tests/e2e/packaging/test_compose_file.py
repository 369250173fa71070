"""compose.yaml without an engine: its services on separate machines, on a network with a low MTU.

tests/compose does the same with a real engine.
"""

from __future__ import annotations

import functools
import json
import os
import re
import subprocess
import sys
import time
from typing import TYPE_CHECKING, Any, Final

import pytest
import yaml

from podwire import healthcheck
from podwire.emulator.host.sockets.core.peer_uid import PEERS_VARIABLE, PUBLISHED_VARIABLE
from tests.support.harness import Podwire, wait_for
from tests.support.net.segment import Segment
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

START_S: Final = 60.0
STOP_S: Final = 10.0
SIZE: Final = 5_000_000

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make network namespaces"),
]


class Services:
    """The services of compose.yaml, each a process on a machine with the container's addresses."""

    def __init__(self, home: Path) -> None:
        # As compose does without variables.
        text = re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", (ROOT / "compose.yaml").read_text())
        self.file = yaml.safe_load(text)
        (network,) = self.file["networks"]["segment"]["ipam"]["config"]
        self.segment = Segment(f"{network['gateway']}/{network['subnet'].partition('/')[2]}")
        self.host = Podwire(home, "podwire")
        self.running: list[subprocess.Popen[bytes]] = []

    def start(self, service: str, name: str, address: str) -> None:
        """Start a service and wait for its health check, as others that depend on it do."""
        health = self.host.home / f"{name}.health"
        places = {
            "/etc/podwire/cluster.yaml": str(ROOT / "examples/compose-cluster.yaml"),
            "--data-dir=/var/lib/etcd": f"--data-dir={self.host.home / 'etcd'}",
        }
        words = [places.get(word, word) for word in self.file["services"][service]["command"]]
        environment = self.file["services"][service]["environment"]
        access = {key: environment.get(key, "") for key in (PEERS_VARIABLE, PUBLISHED_VARIABLE)}
        with (self.host.home / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(
                [*self.segment.add(name, address), sys.executable, "-m", "podwire", *words],
                env={**self.host.env, healthcheck.VARIABLE: str(health), **access},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.running.append(process)
        if not healthcheck.ask(str(health), time.monotonic() + START_S):
            pytest.fail(f"{name} is not ready:\n{(self.host.home / f'{name}.log').read_text()}")

    def run(self, *argv: str, stdin: bytes = b"", place: str = "host") -> bytes:
        """The output of a command on the host, or in the container of a service."""
        inside = ["ip", "netns", "exec", self.segment.namespace(place), *argv]
        done = subprocess.run(
            inside, env=self.host.env, input=stdin, capture_output=True, check=False, timeout=60
        )
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout

    def close(self) -> None:
        for process in reversed(self.running):
            process.terminate()
        for process in self.running:
            process.wait(STOP_S)
        self.segment.close()


@pytest.fixture(scope="module")
def services(home: Path) -> Iterator[Services]:
    try:
        made = Services(home)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"no network namespace can be made: {error}")
    try:
        for name in ("etcd", "controlplane", "kube-0"):
            network = made.file["services"][name]["networks"]["segment"]
            made.start(name, name, network["ipv4_address"])
        # A container of the scaled service has what address is free.
        made.start("node", "node-1", "10.10.72.0")
        made.host.env["KUBECONFIG"] = str(home / "podwire" / "kubeconfig")
        yield made
    finally:
        made.close()


def test_nodes_take_the_names_and_addresses_of_their_machines(services: Services) -> None:
    def read() -> dict[str, str] | None:
        nodes = json.loads(services.run("kubectl", "get", "nodes", "-o", "json"))["items"]
        if not all(node["status"].get("addresses") for node in nodes):
            return None
        return {
            node["metadata"]["name"]: node["status"]["addresses"][0]["address"] for node in nodes
        }

    found = wait_for("all nodes have told their addresses", read)
    assert found == {"kube-0": "10.10.68.222", "node-1": "10.10.72.0"}


def test_megabytes_cross_a_network_with_a_small_mtu(services: Services) -> None:
    services.run("kubectl", "create", "deployment", "web", "--image=nginx:1.7.9", "--replicas=2")
    services.run("kubectl", "rollout", "status", "deployment/web", "--timeout=30s")
    pods: list[dict[str, Any]] = json.loads(
        services.run("kubectl", "get", "pods", "-l", "app=web", "-o", "json")
    )["items"]
    server, client = (pod["metadata"]["name"] for pod in pods)
    assert len({pod["spec"]["nodeName"] for pod in pods}) == 2
    page = os.urandom(SIZE)
    write = ("sh", "-c", "cat > /usr/share/nginx/html/big")
    services.run("kubectl", "exec", "-i", server, "--", *write, stdin=page)
    url = f"http://{pods[0]['status']['podIP']}/big"
    assert services.run("kubectl", "exec", client, "--", "curl", "-sS", url) == page
    command = sys.executable, "-m", "podwire", "status", "-o", "json"
    status = json.loads(services.run(*command, place="controlplane"))
    assert [node["counters"]["send_drops"] for node in status["nodes"]] == [0, 0]
    assert max(node["counters"]["sent"] for node in status["nodes"]) > SIZE / 1450


def test_the_ports_of_containers_reject_the_host(services: Services) -> None:
    url = "http://10.10.64.51:2379/version"
    curl = "curl", "-sS", "--noproxy", "*", url
    assert b"etcdserver" in services.run(*curl, place="node-1")
    assert b"PODWIRE_PEERS does not list its address 10.10.64.1" in services.run(*curl)

    def has_rejected(host: str, port: str) -> bool:
        line = f"at {host}:{port} rejected "
        return any(line in path.read_text() for path in services.host.home.glob("*.log"))

    tried = set()
    for name in ("etcd", "controlplane", "kube-0", "node-1"):
        for row in services.run("ss", "-Hlntu", place=name).decode().splitlines():
            protocol, _, _, _, address, *_ = row.split()
            host, _, port = address.rpartition(":")
            # The API server requires credentials, and the nodes only send from ephemeral ports.
            if not host.startswith("127.") and port != "6443" and int(port) < 32768:
                services.run("bash", "-c", 'echo > "$0"', f"/dev/{protocol}/{host}/{port}")
                wait_for(f"{address} rejects", functools.partial(has_rejected, host, port))
                tried.add(port)
    assert {"2379", "10250", "8472", "8473"} <= tried


def test_the_host_reaches_only_published_node_ports(services: Services) -> None:
    services.run("kubectl", "create", "deployment", "shop", "--image=nginx:1.7.9")
    services.run("kubectl", "rollout", "status", "deployment/shop", "--timeout=30s")
    ports = [{"name": f"p{n}", "port": n, "targetPort": 80, "nodePort": n} for n in (30080, 30090)]
    spec = {"type": "NodePort", "selector": {"app": "shop"}, "ports": ports}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "shop"}, "spec": spec}
    services.run("kubectl", "create", "-f", "-", stdin=json.dumps(service).encode())

    def get(address: str, place: str = "host") -> bytes:
        return services.run("sh", "-c", 'curl -sm 5 --noproxy "*" "$0" || :', address, place=place)

    try:
        for address in ("10.10.68.222:30080", "10.10.68.222:30090", "10.10.72.0:30080"):
            wait_for(f"{address} serves", lambda at=address: b"nginx" in get(at, "controlplane"))
        assert b"nginx" in get("10.10.68.222:30080")
        for address in ("10.10.68.222:30090", "10.10.72.0:30080"):
            assert b"PODWIRE_PEERS does not list its address 10.10.64.1" in get(address)
    finally:
        services.run("kubectl", "delete", "service", "shop")
