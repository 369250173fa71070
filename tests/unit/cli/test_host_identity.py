"""A node is named after its container."""

from __future__ import annotations

import socket
from unittest.mock import Mock

import pytest

from podwire.cli.components import host_identity
from podwire.cli.components.host_identity import address_towards, host_name, node_name


@pytest.mark.parametrize(
    ("container", "node"),
    [
        ("podwire_node_1.podwire_segment", "node-1"),
        ("podwire-node-12.podwire_segment", "node-12"),
        ("my-lab-node-1.my-lab_segment", "node-1"),
        ("seg_node_1.seg_segment", "node-1"),
        ("p_big-node_1.p_default", "big-node-1"),
        ("p_node_run_3f2a.p_default", "node-run-3f2a"),
        ("worker.bridge", "worker"),
        ("", ""),
    ],
)
def test_a_container_gives_its_name_without_the_project(container: str, node: str) -> None:
    assert node_name(container) == node


def test_only_a_container_s_id_is_looked_up(monkeypatch: pytest.MonkeyPatch) -> None:
    known = {"10.10.72.1": "podwire_node_1.podwire_segment"}
    monkeypatch.setattr(host_identity, "name_in_dns", lambda address: known.get(address, ""))
    monkeypatch.setattr(socket, "gethostname", lambda: "Worker-A")
    assert host_name("10.10.72.1") == "worker-a"
    monkeypatch.setattr(socket, "gethostname", lambda: "3f2a9c01b7de")
    assert host_name("10.10.72.1") == "node-1"
    assert host_name("10.10.72.2") == "3f2a9c01b7de"


def test_a_local_address_needs_no_route_lookup() -> None:
    assert address_towards("127.9.9.9") is None


@pytest.mark.parametrize("container", ["demo-node-1", "demo_node_1.dns.podman", "demo-node-1.lan"])
def test_the_project_s_variable_names_only_new_nodes(
    container: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host_identity, "name_in_dns", lambda address: container)
    monkeypatch.setattr(socket, "gethostname", lambda: "3f2a9c01b7de")
    monkeypatch.setenv("PODWIRE_COMPOSE_PROJECT", "demo")
    assert host_name("10.10.72.1") == "node-1"
    assert host_name("10.10.72.1", lambda name: name == "demo-node-1") == "demo-node-1"
    assert node_name(container, "dem") == "demo-node-1"


async def test_a_host_without_a_network_has_not_moved(monkeypatch: pytest.MonkeyPatch) -> None:
    routes = Mock(side_effect=["10.0.0.1", OSError("unreachable"), None, "10.0.0.1", "10.0.0.2"])
    monkeypatch.setattr(host_identity, "address_towards", routes)
    monkeypatch.setattr(host_identity, "ADDRESS_INTERVAL_S", 0)
    assert "from 10.0.0.1 to 10.0.0.2" in await host_identity.until_moved("10.0.0.1", "server")
