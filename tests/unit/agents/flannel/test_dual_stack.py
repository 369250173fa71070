"""flannel's configuration, leases and subnet.env with IPv6."""

from __future__ import annotations

import json
import random

import pytest

from podwire.agents.cni.subnetenv import parse_subnet_env
from podwire.agents.flannel.core.config import ConfigError, NetworkConfig, parse_network_config
from podwire.agents.flannel.core.lease import Lease, LeaseAttrs, format_value, parse_value
from podwire.agents.flannel.core.leaser import Create, SubnetLeaser
from podwire.agents.flannel.core.subnetenv import SubnetEnv, parse_previous_subnet
from podwire.emulator.net.addr import Prefix, format_ip

P = Prefix.parse_any


def config(**fields: object) -> NetworkConfig:
    document = {"Network": "10.2.0.0/16", "EnableIPv6": True, "IPv6Network": "fd00:1::/56"}
    return parse_network_config(json.dumps(document | fields).encode())


@pytest.mark.parametrize(
    ("network", "length", "first"),
    [("fd00:1::/56", 64, "fd00:1:0:1::"), ("fd00:1::/112", 114, "fd00:1::4000")],
)
def test_the_default_subnets(network: str, length: int, first: str) -> None:
    _, ipv6 = config(IPv6Network=network).families
    assert (ipv6.subnet_len, format_ip(ipv6.subnet_min)) == (length, first)
    assert ipv6.backend.device == "flannel-v6.1"


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"IPv6Network": None}, "please define a correct IPv6Network"),
        ({"IPv6Network": "10.9.0.0/16"}, "invalid CIDR address"),
        ({"IPv6SubnetLen": 127}, "less than /127"),
        ({"IPv6SubnetMin": "fd00:2::"}, "IPv6SubnetMin is not in the range of the IPv6Network"),
        ({"IPv6SubnetMax": "fd00:1::1"}, "IPv6SubnetMax is not on a SubnetLen boundary"),
        ({"EnableIPv4": False, "EnableIPv6": False}, "both false"),
    ],
)
def test_invalid_configurations(fields: dict[str, object], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        config(**fields)


def test_the_value_of_a_lease_has_both_addresses() -> None:
    value = (
        b'{"PublicIP":"172.17.4.201","PublicIPv6":"fd00:172:17::4:201","BackendType":"vxlan",'
        b'"BackendData":{"VNI":1,"VtepMAC":"02:00:00:00:00:04"},'
        b'"BackendV6Data":{"VNI":1,"VtepMAC":"02:00:00:00:00:06"}}'
    )
    assert format_value(parse_value(value)) == value


def test_a_lease_without_ipv6_is_replaced_and_keeps_its_ipv4_subnet() -> None:
    old = Lease(P("10.2.7.0/24"), LeaseAttrs(1))
    other = Lease(P("10.2.8.0/24"), LeaseAttrs(2), ipv6=P("fd00:1:0:1::/64"))
    leaser = SubnetLeaser(
        config(IPv6SubnetMax="fd00:1:0:2::"),
        1,
        previous=old.subnet,
        previous6=other.ipv6,
        rng=random.Random(1),
    )
    decision = leaser.propose([old, other])
    assert (decision.delete, decision.action) == ((old,), Create(old.subnet, P("fd00:1:0:2::/64")))


def test_the_plugin_reads_a_subnet_file_without_ipv4() -> None:
    env = SubnetEnv((P("fd00:1::/56"),), (P("fd00:1:0:2::/64"),), 1450, True)
    assert parse_subnet_env(env.text()).subnets == env.subnets
    assert [parse_previous_subnet(env.text(), each) for each in (4, 6)] == [None, *env.subnets]
