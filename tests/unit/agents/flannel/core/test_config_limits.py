"""The limits of flannel's network configuration, on both sides of each boundary."""

from __future__ import annotations

import json

import pytest

from podwire.agents.flannel.core.config import (
    MAX_CONFIG_BYTES,
    BackendConfig,
    ConfigError,
    NetworkConfig,
    parse_network_config,
)
from podwire.emulator.base.eras import COREOS_2017, MODERN
from podwire.emulator.net.addr import Prefix, format_ip

P = Prefix.parse_any
IPV6 = {"EnableIPv6": True, "IPv6Network": "fd00:1::/56"}


def parse(era=MODERN, **fields: object) -> NetworkConfig:
    document = {"Network": "10.2.0.0/16"} | fields
    return parse_network_config(json.dumps(document).encode(), era.flannel)


def error_of(era=MODERN, **fields: object) -> str:
    with pytest.raises(ConfigError) as caught:
        parse(era, **fields)
    return str(caught.value)


def bounds(config: NetworkConfig) -> tuple[str, str]:
    return format_ip(config.subnet_min), format_ip(config.subnet_max)


def test_a_document_may_have_exactly_the_maximum_size() -> None:
    document = b'{"Network":"10.2.0.0/16"}'.ljust(MAX_CONFIG_BYTES)
    assert parse_network_config(document) == parse()
    with pytest.raises(ConfigError, match="has 65537 bytes"):
        parse_network_config(document + b" ")


def test_a_network_has_at_least_four_subnets_of_at_least_four_addresses() -> None:
    assert [parse(SubnetLen=length).subnet_size for length in (18, 30)] == [16384, 4]
    assert parse(**IPV6, IPv6SubnetLen=126).ipv6.subnet_size == 4
    assert error_of(**IPV6, IPv6SubnetLen=57) == (
        "IPv6Network must be able to accommodate at least four subnets"
    )
    assert error_of(EnableIPv6=True, IPv6Network="fd00::/125") == (
        "IPv6Network is too small. Minimum useful network prefix is /124"
    )


def test_flannel_of_2017_accepts_any_subnet_that_fits_into_the_network() -> None:
    for network_length, default in {16: 24, 23: 24, 24: 25, 31: 32}.items():
        assert parse(COREOS_2017, Network=f"10.2.0.0/{network_length}").subnet_len == default
    for length in (16, 20, 32):
        assert parse(COREOS_2017, SubnetLen=length).subnet_len == length
    assert error_of(COREOS_2017, SubnetLen=15) == "HostSubnet is larger network than Network"
    assert error_of(COREOS_2017, Network="10.2.0.0/32") == (
        "network is too small: no subnet fits into 10.2.0.0/32"
    )


def test_an_empty_or_unspecified_network_counts_as_missing() -> None:
    for network in ("", "0.0.0.0/8"):
        assert error_of(Network=network).startswith("please define a correct Network ")
    assert error_of(EnableIPv6=True, IPv6Network="::/56").startswith("please define a correct IPv6")


def test_without_ipv4_a_node_still_leases_an_ipv4_subnet_for_its_key() -> None:
    unnamed = parse(**IPV6, EnableIPv4=False, Network=None)
    named = parse(**IPV6, EnableIPv4=False)
    assert (unnamed.network, named.network) == (P("10.128.0.0/12"), P("10.2.0.0/16"))
    assert named.families == (named.ipv6,)
    assert parse(EnableIPv4=True).families == (parse(),)


def test_all_backend_fields_are_read_up_to_their_maximum() -> None:
    fields = {"VNI": 2**24 - 1, "Port": 65535, "DirectRouting": True, "Learning": True, "MTU": 900}
    assert parse(Backend={"Type": "vxlan", **fields}).backend == BackendConfig(
        "vxlan", vni=2**24 - 1, port=65535, direct_routing=True, learning=True, mtu=900
    )
    assert parse(Backend={"Type": "vxlan"}).backend == BackendConfig("vxlan")
    assert parse(Backend={"Type": "vxlan", "VNI": 0}).backend.vni == 0


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"Backend": "vxlan"}, "it must be a JSON object"),
        ({"Backend": {"Type": 1}}, "Type must be a string"),
        ({"Backend": {"Type": "vxlan", "VNI": 2**24}}, "VNI 16777216 has more than 24 bits"),
        ({"Backend": {"Type": "vxlan", "Port": 65536}}, "invalid port 65536"),
        ({"SubnetLen": -1}, "SubnetLen must be a non-negative number, not -1"),
        ({"SubnetLen": True}, "SubnetLen must be a non-negative number, not True"),
        ({"SubnetLen": "24"}, "SubnetLen must be a non-negative number, not '24'"),
        ({"EnableIPv6": 1}, "EnableIPv6 must be true or false, not 1"),
        ({"SubnetMin": 5}, "SubnetMin: "),
        ({"SubnetMin": "fd00::"}, "SubnetMin: "),
    ],
)
def test_a_value_of_the_wrong_type_or_size_is_named(fields: dict, message: str) -> None:
    assert message in error_of(**fields)


def test_a_subnet_is_compatible_within_both_bounds_and_with_the_configured_length() -> None:
    config = parse(SubnetMin="10.2.4.0", SubnetMax="10.2.6.0")
    compatible = [third for third in range(9) if config.is_compatible(P(f"10.2.{third}.0/24"))]
    assert compatible == [4, 5, 6]
    assert not config.is_compatible(P("10.2.4.0/25"))


def test_another_backend_applies_to_both_families() -> None:
    config = parse(**IPV6).with_backend(BackendConfig("vxlan", vni=7))
    assert [family.backend.device for family in config.families] == ["flannel.7", "flannel-v6.7"]
    assert parse().with_backend(BackendConfig("host-gw")).ipv6 is None


def test_another_network_narrows_only_the_range_of_the_same_family() -> None:
    config = parse(**IPV6)
    narrowed = config.with_networks([P("fd00:1:0:10::/60"), P("10.2.16.0/20")])
    assert (narrowed.network, bounds(narrowed)) == (P("10.2.16.0/20"), ("10.2.16.0", "10.2.31.0"))
    assert bounds(narrowed.ipv6) == ("fd00:1:0:10::", "fd00:1:0:1f::")
    only_ipv6 = config.with_networks([P("fd00:1:0:10::/60")])
    assert (bounds(only_ipv6), only_ipv6.ipv6) == (bounds(config), narrowed.ipv6)
    assert bounds(config.with_networks([P("10.0.0.0/8")])) == bounds(config)
