"""Networks that the cluster file does not name fit its nodes."""

from __future__ import annotations

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.node_spec import node_entry
from podwire.cluster.spec.request import Request
from podwire.emulator.base.errors import UsageError


@pytest.mark.parametrize(
    ("network", "nodes", "pods", "machines"),
    [
        ("flannel", 255, "10.2.0.0/16", "172.17.4.0/22"),
        ("flannel", 256, "10.128.0.0/15", "172.17.4.0/22"),
        ("flannel", 822, "10.128.0.0/14", "172.17.4.0/22"),
        ("flannel", 823, "10.128.0.0/14", "172.17.0.0/21"),
        ("gossip", 1000, "10.128.0.0/14", "172.17.0.0/21"),
        ("calico", 1000, "192.168.0.0/16", "172.17.0.0/21"),
    ],
)
def test_they_grow_only_where_the_usual_ones_are_too_small(
    network: str, nodes: int, pods: str, machines: str
) -> None:
    spec = load_spec(None, network=network, nodes=nodes)
    assert (str(spec.network.pod_cidr), str(spec.node_network)) == (pods, machines)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("network: {podCIDR: 10.2.0.0/16}\nnodes: 300", "10.2.0.0/16 has 255 subnets"),
        ("network: {subnetLen: 20}\nnodes: 100", "10.2.0.0/16 has 15 subnets"),
        ("network: {subnetLen: 18}\nnodes: 300", "10.2.0.0/16 has 3 subnets"),
        ("nodeNetwork: {cidr: 172.17.4.0/22}\nnodes: 900", "no address for node number 823"),
    ],
)
def test_networks_set_in_the_file_are_not_adjusted(text: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        load_spec(text)


def test_a_cluster_that_has_shrunk_keeps_its_networks() -> None:
    asked = Request(nodes=900)
    large = asked.spec()
    small = asked._replace(changed_nodes=tuple(map(node_entry, large.nodes[:2]))).spec()
    assert small.nodes == large.nodes[:2]
    assert (small.network, small.node_network) == (large.network, large.node_network)
