"""Probes of gRPC's health service."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.kubelet_world import node

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.slow
async def test_a_grpc_probe_asks_the_health_service(tmp_path: Path) -> None:
    agnhost = {
        "name": "c",
        "image": "registry.k8s.io/e2e-test-images/agnhost:2.47",
        "args": ["grpc-health-checking", "--service=web"],
    }
    async with node(tmp_path) as world:
        for name, detail, said in (
            ("healthy", {"port": 5000, "service": "web"}, ""),
            ("unknown", {"port": 5000}, "code = NotFound desc = unknown service"),
            ("refused", {"port": 5001}, "connection refused"),
            ("other", {"port": 8080}, "health rpc probe failed"),
        ):
            probe = {"grpc": detail, "periodSeconds": 0.05}
            world.create(name, agnhost | {"readinessProbe": probe})
            if not said:
                await world.running(name)
                continue
            await world.api.until(lambda name=name: "Unhealthy" in world.reasons(name))
            messages = [
                event["message"]
                for event in world.api.events
                if event["involvedObject"].get("name") == name and event["reason"] == "Unhealthy"
            ]
            assert said in messages[0]
            assert not world.ready(name)
