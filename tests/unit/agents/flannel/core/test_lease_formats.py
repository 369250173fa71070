"""A lease as a key, a value, Node annotations and subnet.env; and flanneld's interface flags."""

from __future__ import annotations

import pytest

from podwire.agents.flannel.core.annotations import lease_annotations
from podwire.agents.flannel.core.iface_options import IfaceOptions, parse_options
from podwire.agents.flannel.core.lease import (
    MAX_VALUE_BYTES,
    Lease,
    LeaseAttrs,
    LeaseKey,
    VxlanData,
    format_value,
    parse_key,
    parse_value,
    parse_vxlan_data,
)
from podwire.agents.flannel.core.subnetenv import SubnetEnv, docker_options, parse_previous_subnet
from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.net.addr import Prefix, parse_address

P = Prefix.parse_any
IPV4, IPV6 = parse_address("172.17.4.1"), parse_address("fd00::1")
SUBNET, SUBNET6 = P("10.2.7.0/24"), P("fd00:1:0:7::/64")
DUAL = LeaseAttrs(IPV4, "vxlan", '{"a":4}', IPV6, '{"a":6}')


def test_a_dual_stack_lease_has_a_view_for_each_family() -> None:
    lease = Lease(SUBNET, DUAL, etcd_lease=5, ipv6=SUBNET6)
    assert (lease.key.of_family(4), lease.key.of_family(6)) == (SUBNET, SUBNET6)
    assert lease.of_family(4) == lease
    assert lease.of_family(6) == Lease(SUBNET6, LeaseAttrs(IPV6, "vxlan", '{"a":6}'), etcd_lease=5)
    assert Lease(SUBNET, DUAL).of_family(6) is None
    assert Lease(SUBNET, LeaseAttrs(IPV4), ipv6=SUBNET6).of_family(6) is None


def test_only_a_key_without_an_etcd_lease_is_a_reservation() -> None:
    assert Lease(SUBNET, DUAL).is_reservation
    assert not Lease(SUBNET, DUAL, etcd_lease=1).is_reservation


def test_a_key_needs_valid_lengths_and_loses_its_host_bits() -> None:
    assert parse_key("10.2.7.9-32") == LeaseKey(P("10.2.7.9/32"))
    assert parse_key("10.2.7.9-24&fd00:1:0:7::9-64") == LeaseKey(SUBNET, SUBNET6)
    for key in ("10.2.7.0-33", "10.2.7.0-٢٤", "10.2.7.0-24&fd00::-129", "10.2.7.0-24&1-8"):
        assert parse_key(key) is None


def test_absent_fields_are_left_out_of_a_value_and_read_as_empty() -> None:
    assert format_value(LeaseAttrs(IPV4)) == b'{"PublicIP":"172.17.4.1","PublicIPv6":null}'
    value = b'{"publicip":"172.17.4.1","BackendType":null,"BackendData":null}'
    assert parse_value(value) == LeaseAttrs(IPV4)
    assert parse_value(value.ljust(MAX_VALUE_BYTES)) == LeaseAttrs(IPV4)
    with pytest.raises(WireError, match="has 16385 bytes"):
        parse_value(value.ljust(MAX_VALUE_BYTES + 1))


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (b'{"PublicIP":5}', "has no PublicIP"),
        (b'{"PublicIP":"1.2.3.4","BackendType":5}', "BackendType of a lease is not a string"),
        (b'{"PublicIP":"1.2.3.4","PublicIPv6":"1.2.3.4"}', "is not an IPv6 address"),
        (b'{"PublicIP":"1.2.3.4","PublicIPv6":"x:y"}', "is not an IPv6 address"),
        (b'{"PublicIP":"1.2.3.4","PublicIPv6":6}', "is not an IPv6 address"),
        (b"[]", "is not a JSON object"),
    ],
)
def test_an_invalid_value_names_its_field(value: bytes, message: str) -> None:
    with pytest.raises(WireError, match=message):
        parse_value(value)


def test_vxlan_data_needs_a_mac_and_a_numeric_vni() -> None:
    mac = bytes.fromhex("0200000000ab")
    assert parse_vxlan_data('{"VNI":7,"VtepMAC":"02:00:00:00:00:ab"}') == VxlanData(7, mac)
    assert parse_vxlan_data('{"vtepmac": "02:00:00:00:00:ab"}') == VxlanData(0, mac)
    for text in ('{"VNI":1}', '{"VNI":"1","VtepMAC":"02:00:00:00:00:ab"}', '{"VtepMAC":"02"}'):
        with pytest.raises(WireError, match="VtepMAC"):
            parse_vxlan_data(text)


def test_a_node_has_ipv6_annotations_only_with_an_ipv6_address() -> None:
    def annotations(attrs: LeaseAttrs) -> dict[str, str]:
        prefix = "flannel.alpha.coreos.com/"
        return {key.removeprefix(prefix): text for key, text in lease_annotations(attrs).items()}

    plain = {"backend-data": "null", "backend-type": "host-gw", "public-ip": "172.17.4.1"}
    assert annotations(LeaseAttrs(IPV4, "host-gw")) == plain
    plain |= {"backend-v6-data": "null", "public-ipv6": "fd00::1"}
    assert annotations(LeaseAttrs(IPV4, "host-gw", public_ip6=IPV6)) == plain
    data = {"backend-type": "vxlan", "backend-data": '{"a":4}', "backend-v6-data": '{"a":6}'}
    assert annotations(DUAL) == plain | data


def test_a_previous_subnet_needs_its_variable_a_length_and_the_right_family() -> None:
    assert parse_previous_subnet("FLANNEL_SUBNET=x\n FLANNEL_SUBNET=10.2.7.1/24 ") == SUBNET
    for text in ("10.2.7.1", "fd00::1/64", "bad/24"):
        assert parse_previous_subnet(f"FLANNEL_SUBNET={text}") is None


def test_docker_options_come_in_the_requested_forms_and_without_an_ipv6_bridge() -> None:
    env = SubnetEnv((P("fd00:1::/56"),), (SUBNET6,), mtu=1430, ip_masq=False)
    individual = 'DOCKER_OPT_IPMASQ="--ip-masq=true"\nDOCKER_OPT_MTU="--mtu=1430"\n'
    assert docker_options(env, combined=False) == individual
    assert docker_options(env, individual=False, key="K") == 'K=" --ip-masq=true --mtu=1430"\n'


def test_interface_flags_accumulate_and_the_last_single_value_wins() -> None:
    argv = ["--ip-masq", "--iface=eth1", "-iface", "eth2", "--iface-regex", "^en"]
    argv += ["--iface-can-reach=1.1.1.1", "--iface-can-reach=2.2.2.2"]
    argv += ["--public-ip=3.3.3.3", "--public-ip", "4.4.4.4"]
    options = parse_options(argv, {"FLANNELD_IFACE": "eth9"})
    assert options == IfaceOptions(("eth1", "eth2"), ("^en",), "2.2.2.2", "4.4.4.4")
    assert parse_options(options.args(), {}) == options
    assert parse_options([], {"FLANNELD_PUBLIC_IP": "5.5.5.5"}).args() == ["--public-ip=5.5.5.5"]
    with pytest.raises(UsageError, match="flag needs an argument: -iface"):
        parse_options(["--iface"], {})
