"""config.conf of the ConfigMap kube-proxy."""

from __future__ import annotations

import pytest

from podwire.agents.kubeproxy.configuration import default_text, read_configuration
from podwire.agents.kubeproxy.core.ruleset import NodeConfig
from podwire.agents.kubeproxy.proxier import CONNTRACK_SYSCTLS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, parse_ip

PODS = Prefix.parse("10.2.0.0/16")
NODE = NodeConfig("node-0", "172.17.4.201", cluster_cidr=PODS)


def read(text: str) -> tuple[NodeConfig, list[str]]:
    addresses = [parse_ip("127.0.0.1"), parse_ip(NODE.node_ip)]
    return read_configuration(f"kind: KubeProxyConfiguration\n{text}", NODE, addresses, 4)


def test_the_installed_file_has_the_defaults() -> None:
    node, ignored = read_configuration(default_text("iptables", PODS), NODE, [], 4)
    assert (node.mode, node.cluster_cidr, ignored) == ("iptables", PODS, [])
    assert dict(node.sysctls or ()) == CONNTRACK_SYSCTLS


@pytest.mark.parametrize(
    ("ranges", "addresses"),
    [("[primary]", (NODE.node_ip,)), ("[172.17.0.0/16]", (NODE.node_ip,)), ("[10.0.0.0/8]", ())],
)
def test_node_port_addresses(ranges: str, addresses: tuple[str, ...]) -> None:
    node, _ = read(f"nodePortAddresses: {ranges}")
    assert (node.node_port_addresses, node.has_node_ports) == (addresses, bool(addresses))


def test_strict_arp_applies_only_to_ipvs_which_draws_a_warning() -> None:
    strict, setting = "ipvs: {strictARP: true}\n", ("net.ipv4.conf.all.arp_ignore", 1)
    assert setting not in (read(strict)[0].sysctls or ())
    node, ignored = read(f"{strict}mode: ipvs")
    assert setting in (node.sysctls or ())
    assert ignored == ["mode: ipvs in config.conf (kube-proxy uses iptables)"]


@pytest.mark.parametrize(
    "text",
    [
        "mode: 5",
        "clusterCIDR: 10.0.0.0",
        "conntrack: {min: -1}",
        "conntrack: {maxPerCore: true}",
        "conntrack: {udpTimeout: soon}",
        "nodePortAddresses: [{}]",
    ],
)
def test_invalid_values_are_rejected(text: str) -> None:
    with pytest.raises(UsageError, match="Invalid value"):
        read(text)
