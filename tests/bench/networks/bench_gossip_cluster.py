"""The gossip network with real processes.

``python -m tests.bench.networks.bench_gossip_cluster [PART …]``

``start`` starts 100 nodes (or GOSSIP_NODES), then changes the tags of some and powers one off;
``blocks`` compares how soon new blocks are in the routes of all nodes with gossip and with Calico;
``page`` starts clusters of three nodes with gossip and with flannel in turn, until the first page
comes through a NodePort.
"""

from __future__ import annotations

import asyncio
import os
import selectors
import shutil
import signal
import socket
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import msgpack

from tests.bench.cluster.bench_cluster import all_routes, first_curl_s, running, status_of
from tests.bench.networks.bench_gossip import print_delays
from tests.bench.networks.new_blocks import new_blocks
from tests.support.cluster.delivery import check_delivery

COUNT = int(os.environ.get("GOSSIP_NODES", "100"))
CHANGES = 20
PAGES = 5
# Nodes whose routes are queried concurrently: querying all of them would dominate the load.
ASKED_AT_ONCE = 4


def start(bytecode: Path) -> None:
    """From typing ``podwire up`` to every route in every node, then changes and a power-off."""
    began = time.monotonic()
    with running(COUNT, bytecode, "gossip") as podwire:
        up_s = time.monotonic() - began
        nodes = status_of(podwire)["nodes"]
        sockets = [node["control"] for node in nodes]

        async def wait() -> None:
            for first in range(0, COUNT, ASKED_AT_ONCE):
                some = sockets[first : first + ASKED_AT_ONCE]
                await all_routes(some, began + 120, b"proto gossip onlink", COUNT - 1)

        asyncio.run(wait())
        routes_s = time.monotonic() - began
        print(
            f"{COUNT} processes: up {up_s:.1f} s, every route in every node {routes_s:.1f} s; "
            f"load {os.getloadavg()[0]:.1f}",
            flush=True,
        )
        changes(nodes)
        check_delivery(podwire)
        power_off(nodes)


def changes(nodes: list[dict[str, Any]]) -> None:
    """Measure how long one node's update takes to reach all others."""
    clients = [watch(node, "member-update") for node in nodes]
    delays = []
    for number in range(CHANGES):
        # Earlier broadcasts must not delay this one.
        time.sleep(1)
        delays += change(clients, number * 5 % len(clients), number)
    print_delays(f"{len(nodes)} processes: a change at all others, {CHANGES} changes", delays)
    for client in clients:
        client.close()


def watch(node: dict[str, Any], kind: str) -> socket.socket:
    """Connect to serf's RPC and subscribe to events."""
    client = socket.create_connection((node["underlay"], 7373), timeout=30)
    for value in (
        {"Command": "handshake", "Seq": 0},
        {"Version": 1},
        {"Command": "stream", "Seq": 1},
        {"Type": kind},
    ):
        client.sendall(msgpack.packb(value))
    return client


def change(clients: list[socket.socket], one: int, number: int) -> list[float]:
    """Change a node's tag and return the seconds until the others report it."""
    text = f"v{number}".encode()
    request = ({"Command": "tags", "Seq": 9}, {"Tags": {"x": text.decode()}})
    clients[one].sendall(b"".join(map(msgpack.packb, request)))
    seen = hear(clients, one, (b"member-update", text), 3)
    return [*seen, *[float("inf")] * (len(clients) - 1 - len(seen))]


def hear(
    clients: list[socket.socket], but: int, words: tuple[bytes, ...], within_s: float
) -> list[float]:
    """Return the seconds until each client but one receives some text, omitting timeouts."""
    since, seen = time.monotonic(), {}
    with selectors.DefaultSelector() as chosen:
        for place, client in enumerate(clients):
            client.setblocking(False)
            chosen.register(client, selectors.EVENT_READ, place)
        while time.monotonic() - since < within_s and len(seen) < len(clients) - 1:
            for key, _ in chosen.select(0.1):
                data = clients[key.data].recv(1 << 16)
                if key.data != but and all(word in data for word in words):
                    seen.setdefault(key.data, time.monotonic() - since)
    return list(seen.values())


def power_off(nodes: list[dict[str, Any]]) -> None:
    """Stop a node permanently and measure when the others report it as failed."""
    clients, victim = [watch(node, "member-failed") for node in nodes], len(nodes) // 2
    time.sleep(1)
    os.kill(nodes[victim]["pid"], signal.SIGSTOP)
    try:
        words = (b"member-failed", nodes[victim]["name"].encode())
        took = sorted(hear(clients, victim, words, 60))
    finally:
        os.kill(nodes[victim]["pid"], signal.SIGCONT)
    said = f"first {took[0]:.1f} s, last {took[-1]:.1f} s" if took else "nobody"
    print(f"{len(nodes)} processes: power-off to failed: {said}, {len(took)} tell")


def page(bytecode: Path) -> None:
    """The first page of clusters with gossip and flannel in turn."""
    ratios, pages = [], []
    for _ in range(PAGES):
        ours, theirs = (first_curl_s(bytecode, name)[1] for name in ("gossip", "flannel"))
        ratios.append(ours / theirs)
        pages.append((ours, theirs))
    medians = [statistics.median(times) for times in zip(*pages, strict=True)]
    print(
        f"3 nodes to the first page through a NodePort, {PAGES} pairs: gossip {medians[0]:.2f} s, "
        f"flannel {medians[1]:.2f} s, median ratio {statistics.median(ratios):.2f}"
    )


def blocks(bytecode: Path) -> None:
    """New blocks of addresses with gossip, and with Calico's full mesh of BGP."""
    for network in ("gossip", "calico"):
        new_blocks(network, COUNT, bytecode)


PARTS = {"start": start, "blocks": blocks, "page": page}


def main() -> None:
    """Run the parts that are named, all without names."""
    bytecode = Path(tempfile.mkdtemp(prefix="pw-bench-pyc-"))
    try:
        for network in ("gossip", "flannel"):
            with running(2, bytecode, network):
                pass
        for name in [each for each in sys.argv[1:] if each in PARTS] or PARTS:
            PARTS[name](bytecode)
    finally:
        shutil.rmtree(bytecode, ignore_errors=True)


if __name__ == "__main__":
    main()
