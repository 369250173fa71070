"""IP_AUTODETECTION_METHOD, and Calico's settings in a cluster with racks."""

from __future__ import annotations

import pytest

from podwire.agents.calico.core.autodetection import Method, detect, parse_method, read_detection
from podwire.agents.calico.network import Calico
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_address, parse_ip
from podwire.emulator.net.stack.records import AddrInfo

ADDRESSES = [
    AddrInfo(1, "lo", parse_ip("127.0.0.1"), 8),
    AddrInfo(1, "lo", parse_ip("10.0.9.1"), 32),
    AddrInfo(2, "eth0", parse_ip("10.0.0.1"), 24),
    AddrInfo(3, "eth1", parse_ip("10.0.1.1"), 24),
    AddrInfo(3, "eth1", parse_ip("10.0.1.2"), 24),
    AddrInfo(4, "docker0", parse_ip("172.17.0.1"), 16),
    AddrInfo(5, "br-0123456789ab", parse_ip("172.18.0.1"), 16),
    AddrInfo(6, "podman0", parse_ip("10.88.0.1"), 16),
]


def detected(method: str) -> str:
    sources = {parse_ip("10.0.5.5"): parse_ip("10.0.0.1")}
    found = detect(parse_method(method), ADDRESSES, parse_ip("10.0.9.1"), sources.get)
    return format_ip(found.address.ip)


@pytest.mark.parametrize(
    ("method", "address"),
    [
        ("", "10.0.1.1"),
        ("first-found", "10.0.1.1"),
        ("kubernetes-internal-ip", "10.0.9.1"),
        ("can-reach=10.0.5.5", "10.0.0.1"),
        ("interface=eth.*", "10.0.1.1"),
        ("interface=ens.*, th0", "10.0.0.1"),
        ("interface=lo", "10.0.9.1"),
        ("skip-interface=eth1", "10.0.0.1"),
        ("cidr=10.7.0.0/16,10.0.0.7/24", "10.0.0.1"),
    ],
)
def test_a_method_selects_an_address(method: str, address: str) -> None:
    assert detected(method) == address


@pytest.mark.parametrize(
    "method", ["can-reach=10.0.6.6", "interface=ens", "skip-interface=eth", "cidr=10.7.0.0/16"]
)
def test_a_method_may_find_nothing(method: str) -> None:
    with pytest.raises(UsageError, match="Unable to auto-detect"):
        detected(method)


@pytest.mark.parametrize(
    ("method", "address"),
    [("", "fd01::1"), ("cidr=fd00::/16", "fd00::1"), ("interface=0", "fd00::1")],
)
def test_ipv6_has_the_same_methods_and_skips_link_local_addresses(
    method: str, address: str
) -> None:
    listed = [(2, "eth0", "fd00::1"), (3, "eth1", "fd01::1"), (4, "tun0", "fe80::1")]
    addresses = [AddrInfo(index, name, parse_address(ip), 64) for index, name, ip in listed]
    found = detect(parse_method(method, 6), addresses, addresses[0].ip, lambda ip: None)
    assert format_ip(found.address.ip) == address
    assert "IPv6" in found.message


@pytest.mark.parametrize(
    ("env", "interval_s"),
    [
        ({}, 0),
        ({"IP6": "autodetect"}, 0),
        ({"IP": "autodetect"}, 60),
        ({"IP": "none", "IP6": "autodetect"}, 60),
        ({"IP_AUTODETECTION_METHOD": "first-found"}, 60),
        ({"IP6_AUTODETECTION_METHOD": "first-found"}, 60),
        ({"IP": "autodetect", "AUTODETECT_POLL_INTERVAL": "1m30s"}, 90),
    ],
)
def test_detection_is_repeated_only_if_the_user_has_asked_for_it(
    env: dict[str, str], interval_s: float
) -> None:
    detection = read_detection(env, (4, 6))
    assert (detection.interval_s, detection.ignored) == (interval_s, ())


def test_an_address_or_none_replaces_the_method() -> None:
    env = {"IP": "10.0.1.2/24", "IP_AUTODETECTION_METHOD": "interface=eth0", "IP6": "none"}
    methods = read_detection(env, (4, 6)).methods
    assert methods == {4: Method("given", ("10.0.1.2",))}
    found = detect(methods[4], ADDRESSES, parse_ip("10.0.9.1"), lambda ip: None)
    assert format_ip(found.address.ip) == "10.0.1.2"
    with pytest.raises(UsageError, match="valid IPv4 address: IP=eth0"):
        read_detection({"IP": "eth0"}, (4,))


@pytest.mark.parametrize(
    "setting",
    [
        "AUTODETECT_POLL_INTERVAL=soon",
        "AUTODETECT_POLL_INTERVAL=1ms",
        "IP6_AUTODETECTION_METHOD=can-reach=example.com",
    ],
)
def test_a_value_without_effect_is_reported(setting: str) -> None:
    name, _, value = setting.partition("=")
    detection = read_detection({"IP": "autodetect", name: value}, (4, 6))
    (note,) = detection.ignored
    assert note.startswith(setting)
    assert detection.interval_s == 60


@pytest.mark.parametrize(
    ("file", "field"),
    [
        ("network: {type: calico, ipAutodetectionMethod: eth0}", "network.ipAutodetectionMethod"),
        ("network: {type: calico, ipAutodetectionMethod: 'interface=('}", "network.ipAuto"),
        ("network: {type: calico, ipAutodetectionMethod: cidr=10.0.0.0}", "network.ipAuto"),
        ("{racks: 2, network: {type: calico, asNumber: 65000}}", "network.asNumber"),
        (
            "{racks: [{routers: 2}], network: {type: calico, vxlanMode: Always}}",
            "network.vxlanMode",
        ),
        ("{racks: [{}, {routers: 2}], network: flannel}", r"racks\[1\].routers"),
    ],
)
def test_settings_that_cannot_work_are_rejected(file: str, field: str) -> None:
    with pytest.raises(UsageError, match=f"^{field}"):
        load_spec(file)


@pytest.mark.parametrize(
    ("file", "wanted"),
    [
        ("{racks: 2, network: calico}", (True, False, "Never")),
        ("{racks: 2, network: {type: calico, nodeToNodeMesh: true}}", (True, True, "Never")),
        ("{racks: 2, network: {type: calico, ipipMode: Never}}", (False, True, "Never")),
        ("{nodes: 2, links: [[node-0, node-1]], network: calico}", (False, True, "Always")),
    ],
)
def test_only_racks_without_an_encapsulation_get_an_as_each(file: str, wanted: object) -> None:
    network = load_spec(file).network
    assert isinstance(network, Calico)
    assert (network.as_per_rack, network.mesh, network.ipip_mode) == wanted


def test_a_machine_without_calico_has_no_address_to_announce() -> None:
    file = "{network: calico, racks: [{routers: 2}], nodes: [a, {name: m, kubelet: false}]}"
    assert [bool(node.loopback) for node in load_spec(file).nodes] == [True, False]
