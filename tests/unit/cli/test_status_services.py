"""The host address that ``podwire status`` shows for a LoadBalancer."""

from __future__ import annotations

from typing import Any

from podwire.cli.lifecycle.status import _external_services
from podwire.emulator.net.topology import Topology


def node(number: int, *, is_served: bool) -> Any:
    port = {"protocol": "tcp", "port": 80, "service": "default/web", "ip": "198.51.100.1"}
    return {
        "name": f"node-{number}",
        "underlay": f"127.9.1.{number + 1}",
        "external_services": [{**port, "real_port": 30080, "is_served": is_served}],
    }


def test_without_a_layer_2_owner_it_is_that_of_a_node_with_a_local_endpoint() -> None:
    line = "Service default/web at 198.51.100.1:80: http://127.9.1.{}:30080"
    for is_served, shown in ((True, 2), (False, 1)):
        nodes = [node(0, is_served=False), node(1, is_served=is_served)]
        assert [*_external_services(nodes, Topology())] == [line.format(shown)]
