"""The notes on settings that daemons ignore, in virtual time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.resource import CONFIGMAPS, DAEMONSETS, EVENTS

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow
FLANNEL = "kube-flannel", "kube-flannel-ds"


def cluster_of(network: Any, **options: Any) -> pytest.MarkDecorator:
    return pytest.mark.podwire({"network": network}, time="virtual", system_pods=True, **options)


async def notes(cluster: Cluster) -> list[str]:
    """Return the notes once the pods have restarted or reloaded; there must be no other finding."""
    await asyncio.sleep(150)
    found = await cluster.diagnose(notes=True)
    assert all(each.is_note and each.kind == "setting-not-applied" for each in found), found
    return [each.cause for each in found]


async def warnings(cluster: Cluster) -> list[str]:
    events = (await cluster._api.client.list(EVENTS)).items
    return [each["message"] for each in events if each["reason"] == "NotEmulated"]


async def edit_pods(cluster: Cluster, namespace: str, name: str, **spec: Any) -> None:
    patch = {"spec": {"template": {"spec": spec}}}
    await cluster._api.client.patch(DAEMONSETS, namespace, name, patch, "strategic")


async def replace(
    cluster: Cluster, namespace: str, name: str, key: str, old: str, new: str
) -> None:
    text = (await cluster.get(f"configmap/{name}", namespace=namespace))["data"][key]
    assert old in text
    patch = {"data": {key: text.replace(old, new)}}
    await cluster._api.client.patch(CONFIGMAPS, namespace, name, patch)


POLICIES = {"name": "kube-network-policies", "image": "example.test/netpol", "command": ["netpol"]}


@cluster_of({"type": "flannel", "networkPolicies": False}, nodes=2)
async def test_a_note_is_given_once_and_lasts_as_long_as_its_setting(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    network = "kube-flannel", "kube-flannel-cfg", "net-conf.json"
    corefile = "kube-system", "coredns", "Corefile"
    await replace(cluster, *network, '"vxlan"', '"ipip"')
    await replace(cluster, *corefile, "cache 30 {", "bufsize 512\ncache 30 {\nserve_stale")
    await edit_pods(cluster, *FLANNEL, priorityClassName=None)
    found = await notes(cluster)
    assert len(found) == 3
    for text in (
        "Backend.Type: ipip in net-conf.json (traffic uses unencrypted VXLAN)",
        "the plugin bufsize in the Corefile",
        "serve_stale of cache in the Corefile (expired entries are never served)",
    ):
        assert any(text in each for each in found), text

    await replace(cluster, *network, '"ipip"', '"vxlan"')
    await replace(cluster, *corefile, "bufsize 512\ncache 30 {\nserve_stale", "cache 30 {")
    await edit_pods(cluster, *FLANNEL, priorityClassName="system-node-critical")
    assert await notes(cluster) == []


@cluster_of({"type": "flannel", "networkPolicies": False}, nodes=1, dns=False)
async def test_the_policy_container_stops_flannel_in_a_cluster_without_policies(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await edit_pods(cluster, *FLANNEL, containers=[POLICIES])
    await asyncio.sleep(150)
    causes = " ".join(each.cause for each in await cluster.diagnose())
    assert "create it with network.networkPolicies: true, or remove the container" in causes
    await edit_pods(cluster, *FLANNEL, containers=[{"name": POLICIES["name"], "$patch": "delete"}])
    assert await notes(cluster) == []


@cluster_of("flannel", nodes=1, dns=False)
async def test_the_policy_container_agrees_with_a_cluster_that_enforces_policies(
    podwire_cluster: Cluster,
) -> None:
    await edit_pods(podwire_cluster, *FLANNEL, containers=[POLICIES])
    assert await notes(podwire_cluster) == []
    assert await warnings(podwire_cluster) == []


@cluster_of("calico", nodes=1, dns=False)
async def test_containers_whose_work_the_cluster_does_draw_no_warning(
    podwire_cluster: Cluster,
) -> None:
    def controllers(enabled: str) -> dict[str, Any]:
        name, env = "calico-kube-controllers", [{"name": "ENABLED_CONTROLLERS", "value": enabled}]
        spec = {"containers": [{"name": name, "image": "calico/kube-controllers", "env": env}]}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": enabled}, "spec": spec}

    cluster = podwire_cluster
    init = {"name": "install-cni", "image": "calico/cni", "command": ["/opt/cni/bin/install"]}
    main = {"name": "calico-node", "image": "mirror.test/calico/node:v3.32.1"}
    await edit_pods(cluster, "kube-system", "calico-node", initContainers=[init], containers=[main])
    await cluster.apply(controllers("node"))
    assert await notes(cluster) == []
    assert await warnings(cluster) == []

    await cluster.apply(controllers("policy"))
    await cluster.wait("pod/policy")
    env = [{"name": "FELIX_BPFENABLED", "value": "true"}]
    await edit_pods(cluster, "kube-system", "calico-node", containers=[main | {"env": env}])
    (note,) = await notes(cluster)
    assert "FELIX_BPFENABLED=true (felix programs iptables)" in note
    assert any("ENABLED_CONTROLLERS=policy" in each for each in await warnings(cluster))
