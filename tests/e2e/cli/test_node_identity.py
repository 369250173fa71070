"""Separately started nodes need only a name, and keep their identity at any host address."""

from __future__ import annotations

import signal
import sys
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

CLUSTER = "nodeNetwork: {cidr: 10.77.0.0/24}\nnodes: 1\ndns: false\ncontrolTraffic: host\n"
# Runs a node whose host address is the content of a file, until it executes itself again.
MOVABLE = """
import pathlib, sys
from podwire.cli.components import host_identity
from podwire.cli.main import main
host_identity.address_towards = lambda server: pathlib.Path(sys.argv[1]).read_text() or None
sys.exit(main(sys.argv[2:]))
"""
# Runs a node that loses its host address after it has chosen it, and before it binds to it.
UNLUCKY = """
import sys
from podwire.cli.components import host_identity, node
from podwire.cli.main import main
node.address_towards = lambda server: "192.0.2.9"
host_identity.address_towards = lambda server: "192.0.2.10"
sys.exit(main(sys.argv[1:]))
"""


def command(podwire: Podwire, name: str, *options: str) -> tuple[str, ...]:
    return ("node", "--cluster", podwire.name, "--name", name, *options)


@pytest.fixture(scope="module")
def terminals(home: Path) -> Iterator[Terminals]:
    """A dual-stack Calico cluster whose nodes started before the control plane, without options."""
    podwire = Podwire(home, name_with_free_block("i"))
    opened = Terminals(podwire)
    etcd, file = f"http://{OWN_PREFIX}.3.51:2379", home / "identity.yaml"
    file.write_text(CLUSTER)
    try:
        for name in ("ann", "bob"):
            opened.role(name, *command(podwire, name))
        opened.role("etcd", "etcd", *etcd_flags(home / "identity.etcd", etcd))
        wait_for("a node waits", lambda: "waiting for" in opened.screen("bob").read_text())
        opened.role(
            *("controlplane", "controlplane", str(file), "--cluster", podwire.name),
            *("--network=calico", "--ip-family=dual", f"--etcd-endpoints={etcd}"),
            f"--server={OWN_PREFIX}.3.101",
        )
        podwire.env["KUBECONFIG"] = str(home / podwire.name / "kubeconfig")
        wait_for("the cluster is up", lambda: is_up(podwire))
        for name in ("ann", "bob"):
            placed = f'--overrides={{"spec": {{"nodeName": "{name}"}}}}'
            podwire.kubectl("run", name, "--image=nginx", placed)
        until_pods_connect(podwire)
        yield opened
    finally:
        opened.close()


def field(podwire: Podwire, key: str) -> dict[str, Any]:
    return {node["name"]: node.get(key) for node in podwire.status()["nodes"]}


def identities(podwire: Podwire) -> list[Any]:
    pods = [pod["status"]["podIPs"] for pod in podwire.get("pods")["items"]]
    return [pods, [node["status"]["addresses"] for node in podwire.get("nodes")["items"]]]


def until_pods_connect(podwire: Podwire) -> None:
    def connect() -> bool:
        ips = [each["ip"] for each in podwire.get("pod", "bob")["status"].get("podIPs", ())]
        curl = ("exec", "ann", "--", "curl", "-sm1")
        hosts = [f"[{ip}]" if ":" in ip else ip for ip in ips]
        return [podwire.kubectl(*curl, host, check=False).code for host in hosts] == [0, 0]

    wait_for("the pods connect in both IP families", connect)


def test_nodes_adopt_the_cluster_file_and_get_free_addresses(terminals: Terminals) -> None:
    assert sorted(field(terminals.podwire, "ip").values()) == ["10.77.0.202", "10.77.0.203"]


def test_a_rejected_start_changes_no_record(terminals: Terminals) -> None:
    podwire = terminals.podwire
    files = sorted((podwire.home / podwire.name / "addresses").glob("*.json"))
    before = [file.read_text() for file in files]
    for options, message in (
        (("ann", f"--underlay={OWN_PREFIX}.3.9"), "node ann is already running"),
        (("eve", "--ip", field(podwire, "ip")["ann"]), "is the address of node ann"),
        (("eve", "--underlay", field(podwire, "underlay")["bob"]), "node bob is running at"),
        (("eve", "--underlay=192.0.2.9"), "cannot bind UDP ports"),
        (("eve", "--network=flannel"), "the control plane's is calico: omit --network"),
    ):
        terminals.role("rejected", *command(podwire, *options))
        assert terminals.running["rejected"].wait(60) == 2
        del terminals.running["rejected"]
        assert message in terminals.screen("rejected").read_text()
    assert len(files) == 3
    assert [file.read_text() for file in files] == before


def test_a_node_restarts_in_place_when_its_host_address_changes(terminals: Terminals) -> None:
    podwire = terminals.podwire
    before, address = identities(podwire), podwire.home / "host-address"
    assert terminals.interrupt("ann") == 0
    address.write_text(f"{OWN_PREFIX}.3.11")
    terminals.open("ann", sys.executable, "-c", MOVABLE, str(address), *command(podwire, "ann"))
    screen = terminals.screen("ann")
    wait_for("it is ready", lambda: "ready: node ann" in screen.read_text())

    address.write_text(f"{OWN_PREFIX}.3.12")

    wait_for("it is ready again", lambda: screen.read_text().count("ready: node ann") == 2)
    assert f"changed from {OWN_PREFIX}.3.11 to {OWN_PREFIX}.3.12; restarting" in screen.read_text()
    assert field(podwire, "pid")["ann"] == terminals.running["ann"].pid
    until_pods_connect(podwire)
    assert identities(podwire) == before


def test_a_node_restarts_if_it_loses_its_address_while_starting(terminals: Terminals) -> None:
    assert terminals.interrupt("bob") == 0
    terminals.open("bob", sys.executable, "-c", UNLUCKY, *command(terminals.podwire, "bob"))
    screen = terminals.screen("bob")
    wait_for("it is ready", lambda: "ready: node bob" in screen.read_text())
    assert "192.0.2.9 was lost during the start; restarting" in screen.read_text()


def test_a_calico_node_that_is_deleted_before_the_registration_is_restored(
    terminals: Terminals,
) -> None:
    podwire, plane = terminals.podwire, terminals.running["controlplane"]
    assert terminals.interrupt("bob") == 0
    plane.send_signal(signal.SIGSTOP)
    terminals.role("bob", *command(podwire, "bob"))
    screen = terminals.screen("bob")
    wait_for("Calico runs without the API server", lambda: "ready: felix" in screen.read_text())

    # As kube-controllers does if it handles the deletion of the Node object late.
    podwire.node("bob", "calicoctl", "delete", "node", "bob")
    plane.send_signal(signal.SIGCONT)

    wait_for("it is back", lambda: "bob" in podwire.node("bob", "calicoctl", "get", "nodes").out)
    until_pods_connect(podwire)
