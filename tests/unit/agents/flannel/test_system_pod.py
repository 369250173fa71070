"""What flanneld takes from its container's arguments and from net-conf.json."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.flannel.core.config import ConfigError, parse_network_config
from podwire.agents.flannel.node.system_pod import FILE, read_networks, read_switch, system_pod
from podwire.agents.node.system_pods.edits import edits
from podwire.agents.node_base.core.system_pod import Settings
from podwire.emulator.kube.changes.reading import NO_JOURNAL
from podwire.emulator.net.addr import Prefix

USUAL = Prefix.parse("10.2.0.0/16")
FIRST = {"Network": str(USUAL), "EnableIPv6": True, "IPv6Network": "fd00:1::/56"}
INSTALLED = parse_network_config(json.dumps(FIRST).encode())


def read(*subnets: str, usual: Prefix = USUAL, **edits: str) -> tuple[Prefix, ...]:
    own = [*map(Prefix.parse_any, subnets)]
    return read_networks(json.dumps(FIRST | edits), INSTALLED, "a", own, usual)


@given(st.integers(-300, 600), st.integers(10, 28))
def test_a_new_node_can_lease_exactly_the_subnets_in_both_ranges(offset: int, length: int) -> None:
    network = Prefix.of(USUAL.network + offset * 256, length)
    subnets = [Prefix(USUAL.network + number * 256, 24) for number in range(1, 256)]
    if inside := [*filter(network.covers, subnets)]:
        narrowed = INSTALLED.with_networks(read(Network=str(network)))
        assert (narrowed.network, [*filter(narrowed.is_compatible, subnets)]) == (network, inside)
    else:
        with pytest.raises(ConfigError, match='node "a" pod cidr not assigned'):
            read(Network=str(network))


def test_the_ipv6_network_must_contain_the_subnet() -> None:
    own = "10.2.1.0/24", "fd00:1:0:1::/64"
    assert read(*own, IPv6Network="fd00:1::/48") == (Prefix.parse_any("fd00:1::/48"),)
    with pytest.raises(ConfigError, match='"fd00:1:0:1::/64" IPv6 PodCIDR of the "a" node'):
        read(*own, IPv6Network="fd00:2::/56")


def test_upstreams_network_stands_only_for_the_default_range() -> None:
    assert read("10.2.1.0/24", Network="10.244.0.0/16") == ()
    with pytest.raises(ConfigError, match="doesn't contain"):
        read("10.2.1.0/24", usual=Prefix.parse("10.9.0.0/16"), Network="10.244.0.0/16")


def test_the_last_flag_decides_masquerading_and_otherwise_the_variable() -> None:
    assert read_switch("ip-masq", ["flanneld"], {"FLANNELD_IP_MASQ": "1"})
    assert not read_switch("ip-masq", ["--ip-masq", "-ip-masq=false"], {"FLANNELD_IP_MASQ": "1"})
    with pytest.raises(ConfigError, match='invalid boolean value "no"'):
        read_switch("ip-masq", ["--ip-masq=no"], {})


def test_the_remedy_for_a_first_manifest_assumes_no_earlier_value() -> None:
    system = system_pod({"Network": "10.2.0.0/16"})
    data = {**system.data, FILE: '{"Network": "10.50.0.0/16"}'}
    settings = Settings(system.containers[0].spec(), ["flanneld", "--ip-masq"], {}, data)
    edit = next(edits(system, settings, data, NO_JOURNAL))
    assert edit.remedy == "Use the value that fits this cluster, and restart the pods"
    assert "10.2.0.0/16" in edit.commands[0][-1]
