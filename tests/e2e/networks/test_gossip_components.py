"""A gossip cluster whose components run in separate terminals."""

from __future__ import annotations

import signal
import socket
import sys
from pathlib import Path

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block

pytestmark = pytest.mark.e2e

WITHIN_S = 40.0
# The address of each node's tunnel, which is the first of its subnet.
TUNNELS = {"node-0": "10.244.0.0", "node-2": "10.244.2.0", "extra": "10.244.3.0"}


def has_keepalives(cluster: Podwire) -> bool:
    """Return whether all real connections to the API server would notice its disappearance."""
    host, port = cluster.status()["controlplane"]["server"].split("/")[-1].split(":")
    server = f"{int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}:{int(port):04X}"
    established, keepalive_timer = "01", "02"
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
    return {row[5][:2] for row in rows if row[2:4] == [server, established]} == {keepalive_timer}


def test_nodes_discover_each_other_and_exchange_addresses_without_the_servers(home: Path) -> None:
    cluster = Podwire(home, name_with_free_block("gossip"))
    terminals = Terminals(cluster)
    etcd = f"http://{OWN_PREFIX}.0.51:2379"
    shared = ("--network", "gossip", "--cluster", cluster.name, "--etcd-endpoints", etcd)

    def start(name: str, host: int) -> None:
        terminals.role(
            name, "node", *shared, "--name", name, "--underlay", f"{OWN_PREFIX}.9.{host}"
        )

    def reach(*names: str) -> bool:
        """Return whether each node reaches the subnet of the next."""
        pings = (
            cluster.node(name, "ping", "-c1", "-W1", TUNNELS[peer], check=False)
            for name, peer in zip(names, (*names[1:], names[0]), strict=True)
        )
        return all(" 0% packet loss" in ping.out for ping in pings)

    try:
        terminals.role("etcd", "etcd", *etcd_flags(home / "etcd", etcd))
        terminals.role("controlplane", "controlplane", *shared)
        for host, name in enumerate(TUNNELS, 1):
            start(name, host)
        wait_for("all are ready", lambda: is_up(cluster, nodes=3), within_s=WITHIN_S)
        wait_for("all have joined", lambda: reach(*TUNNELS), within_s=WITHIN_S)
        members = cluster.node("node-0", "serf", "members").out.splitlines()
        assert {line.split()[0] for line in members} == {*TUNNELS}
        wait_for("the relays use keepalive", lambda: has_keepalives(cluster))

        terminals.running["node-0"].send_signal(signal.SIGSTOP)
        for name in ("controlplane", "etcd", "node-2", "extra"):
            terminals.running[name].kill()
            terminals.running[name].wait(WITHIN_S)
        start("node-2", 3)
        start("extra", 2)
        wait_for("both rejoin", lambda: reach("node-2", "extra"), within_s=WITHIN_S)
        terminals.running["node-0"].send_signal(signal.SIGCONT)
        wait_for("the frozen node follows", lambda: reach(*TUNNELS), within_s=WITHIN_S)
    finally:
        terminals.close()
