"""Edits of the fields that the files of ``every_field.py`` do not have, or cannot lack.

Each is an edit of ``BASE``.  ``tests/e2e/cluster/test_edited_machines.py`` makes all of them.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, Any, NamedTuple

import aiohttp
import pytest

from podwire.cluster.client.status import fetch_status
from tests.support.cluster.field_checks import DEADLINE_S, expect, is_missing, pod_ip, sh
from tests.support.cluster.restarted_clusters import ETCD, OTHER_ETCD
from tests.support.loopback import OWN_PREFIX

if TYPE_CHECKING:
    from podwire import Cluster
    from tests.support.cluster.every_field import File
    from tests.support.cluster.field_checks import Check

NODE_PORT = 30080
# No other process uses this address, so its ports are free.
PUBLISHED_AT = f"{OWN_PREFIX}.16.80"
OLD_PORT, NEW_PORT = 18080, 18081
NODE_NETWORK = "10.50.0.0/20"


def publishing(port: int) -> File:
    return {"ports": [f"{PUBLISHED_AT}:{port}:{NODE_PORT}"]}


# The last node gets no pod of DNS, which would outlive its Node by 40 s.
BASE: File = {"nodes": [publishing(OLD_PORT), {}, {"schedulable": False}]}
# The same cluster, for separate components that get no --etcd-endpoints.
SEPARATE_BASE: File = BASE | {"etcd": {"endpoints": [ETCD]}}

# However the cluster is started.
REFUSED: dict[str, File] = {
    "dns": {"dns": False},
    "installNetwork": {"installNetwork": False},
    "ipFamily": {"ipFamily": "ipv6"},
    "nodes[].taints[].key": {"nodes": [{}, {}, {"taints": [{"key": "a"}]}]},
    "racks[].name": {"racks": [{"name": "a"}]},
}


class Measured(NamedTuple):
    """An edit that ``podwire up`` refuses, and the check that separate components applied it."""

    edit: File
    check: Check


async def etcd_has_moved(cluster: Cluster) -> None:
    assert (await fetch_status(cluster.name))["etcd"]["endpoints"] == [OTHER_ETCD]
    # The node relays etcd's emulated address, which the same restart changes, to the endpoint.
    script = "etcdctl --endpoints=http://10.50.0.51:2379 get /registry/podwire/cluster"
    await expect(cluster, "node-1", script, '"release"')


async def machines_have_new_addresses(cluster: Cluster) -> None:
    for name, address in (("node-0", "10.50.0.201"), ("node-1", "10.50.0.202")):
        assert f"inet {address}/20 " in await sh(cluster, name, "ip addr show eth0")
        await expect(cluster, name, f"kubectl get node {name} -o wide", f" Ready .* {address} ")
    await expect(cluster, "node-0", "kubectl get endpoints kubernetes", r" 10\.50\.0\.101:6443 ")
    await expect(cluster, "probe", "curl -skm 2 https://kubernetes/version", "gitVersion")
    # The default pool of load balancers is a part of the node network.
    found = await expect(cluster, "node-0", "kubectl get service old", r" (10\.50\.15\.\d+) ")
    await expect(cluster, "node-2", f"curl -sm 2 {found[1]}", "Welcome to nginx")


async def kube_proxy_has_no_cluster_cidr(cluster: Cluster) -> None:
    rules = await expect(cluster, "node-1", "iptables -t nat -S", "default/kubernetes")
    assert not [x for x in rules.string.splitlines() if "cluster IP" in x and "! -s " in x]


async def only_the_new_port_is_published(cluster: Cluster) -> None:
    async with asyncio.timeout(DEADLINE_S), aiohttp.ClientSession() as session:
        page = ""
        while "Welcome to nginx" not in page:
            await asyncio.sleep(0.1)
            with contextlib.suppress(aiohttp.ClientError):
                async with session.get(f"http://{PUBLISHED_AT}:{NEW_PORT}") as response:
                    page = await response.text()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(PUBLISHED_AT, OLD_PORT)


async def the_last_node_has_its_new_name(cluster: Cluster) -> None:
    assert cluster.nodes == ("node-0", "node-1", "renamed")
    assert await is_missing(cluster, "node/node-2")
    assert await sh(cluster, "renamed", "hostname") == "renamed\n"
    await cluster.wait("node/renamed", timeout=DEADLINE_S)


async def pods_are_in_weave(cluster: Cluster) -> None:
    assert (await fetch_status(cluster.name))["network"] == "weave"
    await expect(cluster, "node-0", "ip route", "10.32.0.0/12 dev weave")
    assert ip_address(await pod_ip(cluster, "old")) in ip_network("10.32.0.0/12")


async def nodes_form_a_line(cluster: Cluster) -> None:
    await expect(cluster, "node-0", "ping -c 1 -W 1 node-1", " 1 received")
    await expect(cluster, "node-0", "ping -c 1 -W 1 10.50.0.203", " 0 received")


ONLY_SEPARATE: dict[str, Measured] = {
    "etcd.endpoints": Measured({"etcd": {"endpoints": [OTHER_ETCD]}}, etcd_has_moved),
    "nodeNetwork.cidr": Measured(
        {"nodeNetwork": {"cidr": NODE_NETWORK}}, machines_have_new_addresses
    ),
    "nodeNetwork.shared": Measured(
        {"nodeNetwork": {"shared": True}}, kube_proxy_has_no_cluster_cidr
    ),
    "nodes[].ports": Measured(
        {"nodes": [publishing(NEW_PORT), {}, {}]}, only_the_new_port_is_published
    ),
    "nodes[].name": Measured(
        {"nodes": [{}, {}, {"name": "renamed"}]}, the_last_node_has_its_new_name
    ),
    "network.type": Measured({"network": "weave"}, pods_are_in_weave),
    "topology.shape": Measured({"topology": {"shape": "line"}}, nodes_form_a_line),
}
# The edits that each restart adds.  A new name meets the old one only at the same address, and
# another pod network would hide what the earlier edits do to the first one's state.
RESTARTS = (
    ("etcd.endpoints", "nodeNetwork.cidr", "nodeNetwork.shared", "nodes[].ports"),
    ("nodes[].name",),
    ("network.type", "topology.shape"),
)
EDITS: dict[str, File] = REFUSED | {path: each.edit for path, each in ONLY_SEPARATE.items()}


def edited(file: File, *paths: str) -> File:
    """Return a file with the edits of these fields."""
    return functools.reduce(_merged, (EDITS[path] for path in paths), file)


def _merged(old: Any, new: Any) -> Any:
    """Merge mappings by their keys and lists by position."""
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {name: _merged(old.get(name), each) for name, each in new.items()}
    if isinstance(old, list) and isinstance(new, list):
        return [_merged(*pair) for pair in zip(old, new, strict=True)]
    return new
