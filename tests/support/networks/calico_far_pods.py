"""Pods of other nodes for the policy world, and policies whose IP sets hold them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.calico.kubecontrollers.core.conversion import endpoint_labels
from podwire.agents.calico.resources.kinds import endpoint_name, new_resource

if TYPE_CHECKING:
    from tests.support.networks.calico_policy_world import Object, PolicyNode


def pod(name: str, address: str, app: str, node: str = "far", port: int = 80) -> Object:
    spec = {
        "orchestrator": "k8s", "node": node, "pod": name, "endpoint": "eth0",
        "interfaceName": f"cali{name}", "ipNetworks": [f"{address}/32"], "profiles": ["kns.shop"],
        "ports": [{"name": "http", "protocol": "TCP", "port": port}],
    }  # fmt: skip
    meta = {"name": name, "namespace": "shop", "labels": {"app": app}}
    labels = endpoint_labels({"metadata": meta, "spec": {}})
    return new_resource(
        "WorkloadEndpoint", endpoint_name(node, "k8s", name), spec, namespace="shop", labels=labels
    )


def policy(name: str, **rule: object) -> Object:
    spec = {"selector": "all()", "types": ["Ingress"], "ingress": [{"action": "Allow", **rule}]}
    return new_resource("GlobalNetworkPolicy", f"default.{name}", spec)


POLICIES = (
    policy("app", source={"selector": "app == 'web'"}),
    policy("team", source={"namespaceSelector": "team == 'a'"}),
    policy("port", protocol="TCP", destination={"ports": ["http"]}),
)


def sets_of(world: PolicyNode) -> dict[str, set[str]]:
    return {each.name: set(each.members) for each in world.root.netfilter.sets.snapshot()}
