"""flanneld's options that select its interface."""

from __future__ import annotations

import random

import pytest

from podwire.agents.flannel.core.iface_options import parse_options
from podwire.agents.flannel.node.interface import choose
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel


def chosen(args: str, **env: str) -> str:
    ns = Kernel("node", clock=lambda: 0.0, rng=random.Random(0)).root
    for number in range(3):
        ns.link_add(f"eth{number}", "dummy")
        ns.addr_add(f"eth{number}", parse_ip(f"10.0.{number}.5"), 24)
        ns.link_set(f"eth{number}", up=True)
    ns.route_replace(Route(Prefix(0, 0), "eth1", parse_ip("10.0.1.1")))
    choice = choose(parse_options(args.split(), env), ns, lambda line: None)
    return f"{choice.name} {format_ip(choice.public_ip)}"


@pytest.mark.parametrize(
    ("args", "wanted"),
    [
        ("--ip-masq", "eth1 10.0.1.5"),
        ("--iface=ens3 -iface eth2 --iface-regex=eth0", "eth2 10.0.2.5"),
        ("--iface=10.0.0.5", "eth0 10.0.0.5"),
        ("--iface=ens3 --iface-regex=eth", "eth0 10.0.0.5"),
        (r"--iface-regex=eth0|\.2\.", "eth2 10.0.2.5"),
        ("--iface-can-reach=10.0.2.77", "eth2 10.0.2.5"),
        ("--public-ip=10.0.2.5", "eth2 10.0.2.5"),
        ("--iface=eth0 --public-ip=192.0.2.1", "eth0 192.0.2.1"),
    ],
)
def test_the_options_select_an_interface(args: str, wanted: str) -> None:
    assert chosen(args) == wanted


def test_a_flag_overrides_its_variable() -> None:
    assert chosen("", FLANNELD_IFACE="eth2") == "eth2 10.0.2.5"
    assert chosen("--iface=eth0", FLANNELD_IFACE="eth2") == "eth0 10.0.0.5"


@pytest.mark.parametrize(
    ("args", "message"),
    [
        ("--iface=ens3", "no such network interface"),
        ("--iface=lo", "failed to find IPv4 address for interface lo"),
        ("--iface-regex=ens", r"Could not match pattern ens .*eth2:\[10.0.2.5\]"),
        ("--public-ip=192.0.2.1", "No interface with given IP found"),
        ("--iface", "flag needs an argument"),
    ],
)
def test_options_that_match_nothing_fail(args: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        chosen(args)


@pytest.mark.parametrize(
    "field", ["iface: 3", "ifaceRegex: '('", "ifaceCanReach: far", "publicIP: {other: 10.0.0.1}"]
)
def test_invalid_fields_are_rejected(field: str) -> None:
    with pytest.raises(UsageError, match=f"^network.{field.partition(':')[0]}"):
        load_spec(f"network: {{{field}}}")
