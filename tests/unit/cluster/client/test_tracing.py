"""Where podwire trace sends its probe, and its errors for unusable targets."""

from __future__ import annotations

import argparse
import types
from typing import Any

import pytest

from podwire.cli.running_cluster import RunningCluster
from podwire.cli.trace import execute
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.default_topology import default_topology
from podwire.diagnosis.targets import Target, Targets
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.errors import ApiError

NODES = {
    "nodes": [{"name": "node-0", "ip": "172.17.4.101"}],
    "clients": [],
    "routers": [],
    "topology": default_topology(load_spec(None)).to_json(),
}
SPECS: dict[str, dict[str, Any]] = {
    "web": {"clusterIP": "10.3.0.9"},
    # As 'podwire run --service' makes them.
    "pod": {"clusterIP": "10.3.0.8", "ports": [{"port": 8000}]},
}


class Api:
    """A pod with an address, one without, some services and a deployment."""

    async def list(self, resource: Any, namespace: str, *, label_selector: str) -> Any:
        assert (resource.plural, label_selector) == ("pods", "app=web")
        early = {"metadata": {"name": "early"}}
        pods = [early, {"metadata": {"name": "pod"}, "status": {"podIP": "10.2.1.2"}}]
        return types.SimpleNamespace(items=pods)

    async def get(self, resource: Any, namespace: str, name: str) -> dict[str, Any]:
        if resource.plural == "pods" and name in ("pod", "early"):
            return {"status": {"podIP": "10.2.1.2"} if name == "pod" else {}, "spec": {}}
        if resource.plural == "services" and name in SPECS:
            return {"spec": SPECS[name]}
        if (resource.plural, name) == ("deployments", "web"):
            return {"spec": {"selector": {"matchLabels": {"app": "web"}}}}
        raise ApiError(404, "NotFound", "not found")


async def target(text: str, *, udp: bool = False) -> Target:
    return await Targets(Api(), NODES, "default").target(text, udp=udp)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("text", "ip", "port"),
    [
        ("8.8.8.8", "8.8.8.8", 0),
        ("node-0:22", "172.17.4.101", 22),
        ("pod:80", "10.2.1.2", 80),
        ("pod:8000", "10.3.0.8", 8000),
        ("pod/pod:8000", "10.2.1.2", 8000),
        ("svc/pod:80", "10.3.0.8", 80),
        ("deploy/web:80", "10.2.1.2", 80),
        ("web:65535", "10.3.0.9", 65535),
        ("web.shop:80", "10.3.0.9", 80),
        ("web.shop.svc.cluster.local:80", "10.3.0.9", 80),
        ("etcd:2379", "172.17.4.51", 2379),
        ("https://web/a?b", "10.3.0.9", 443),
        ("http://pod:8000", "10.3.0.8", 8000),
        ("gateway", "172.17.4.1", 0),
    ],
)
async def test_targets_resolve_to_addresses(text: str, ip: str, port: int) -> None:
    found = await target(text)
    assert (found.addresses, found.destination.port) == ((ip,), port)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("ftp://web", "is not an http or https URL"),
        ("http://web:99999", "is not a valid URL"),
        ("http://me@web", "is not a URL of the form"),
        ("http://a b", "is not a URL of the form"),
        ("ingress/none", "not found in namespace 'default'"),
        ("pod:\N{SUPERSCRIPT TWO}", "is not a port"),
        ("pod:0", "is not a port"),
        ("pod:80/x", "use http://pod:80/x"),
        ("[::1]80", "not an IPv6 address such as"),
        ("pod:" + "9" * 5000, "is not a port"),
        ("pod:", "is not a port"),
    ],
)
async def test_an_unresolvable_target_is_reported(text: str, said: str) -> None:
    with pytest.raises(UsageError, match=said):
        await target(text)


async def test_a_udp_probe_needs_a_port() -> None:
    with pytest.raises(UsageError, match="a UDP probe needs a port: pod:PORT"):
        await target("pod", udp=True)


@pytest.mark.parametrize("timeout_s", [0.0, -1.0, float("nan"), float("inf")])
async def test_the_timeout_must_be_positive_and_finite(timeout_s: float) -> None:
    with pytest.raises(UsageError, match="must be a positive number of seconds"):
        await execute(argparse.Namespace(timeout=timeout_s), RunningCluster("unused"))
