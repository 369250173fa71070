"""How a cluster's components share the CPUs."""

from __future__ import annotations

import os
import types
from dataclasses import dataclass
from typing import TYPE_CHECKING
from unittest.mock import AsyncMock

from podwire.cluster.components import nodes

if TYPE_CHECKING:
    import pytest


@dataclass
class Config:
    cluster_range: str = ""
    nodes: tuple[object, ...] = ()
    is_supervised: bool = False


def test_only_large_clusters_lower_the_priority_of_nodes() -> None:
    assert nodes.nodes_niceness(3, 1) == 0
    assert nodes.nodes_niceness(16, 2) == 0
    assert nodes.nodes_niceness(17, 2) == nodes.NODE_NICENESS
    assert nodes.nodes_niceness(100, 16) == 0


async def test_a_node_lowers_its_priority_before_it_starts(monkeypatch: pytest.MonkeyPatch) -> None:
    done: list[object] = []

    def boot(config: object, env: object, platform: object) -> AsyncMock:
        done.append((config, env))
        return AsyncMock()

    monkeypatch.setattr(os, "nice", done.append)
    monkeypatch.setattr(nodes, "Node", boot)
    monkeypatch.setattr(nodes, "ProcessPlatform", lambda config, env: None)
    monkeypatch.setattr(nodes, "collect_by_need", lambda in_large_cluster: None)
    env = types.SimpleNamespace(gathers=False)
    await nodes._run_node("lab", Config(), 10, env)  # type: ignore[arg-type]
    assert done == [10, (Config(is_supervised=True), env)]


def test_every_endpoint_of_etcd_has_an_emulated_address() -> None:
    urls = ["http://10.0.0.1:2379", "https://10.0.0.2:2379", "10.0.0.1:2380/", "[::1]:2379"]
    relays = nodes.etcd_relays(7, urls)
    assert [(relay.host, relay.host_port, relay.ip, relay.port) for relay in relays] == [
        ("10.0.0.1", 2379, 7, 2379),
        ("10.0.0.2", 2379, 7, 2380),
        ("10.0.0.1", 2380, 7, 2381),
        ("::1", 2379, 7, 2382),
    ]
