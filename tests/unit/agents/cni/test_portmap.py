"""The portmap plugin: rules and traffic for a pod's hostPorts on a real kernel."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from podwire.agents.cni.errors import CniError
from podwire.agents.cni.portmap import PortMapping, port_mappings, set_up, tear_down
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from tests.support.builders import pod

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs


def nat(ns: NetNs) -> str:
    return run_iptables(ns.netfilter, ["-t", "nat", "-S"]).stdout


@pytest.fixture
def ns() -> NetNs:
    return Kernel("node-0", clock=lambda: 0.0, rng=random.Random(1)).root


def test_mappings_are_those_with_a_host_port() -> None:
    found = port_mappings(
        pod(
            container={
                "ports": [
                    {"containerPort": 80},
                    {"containerPort": 80, "hostPort": 8080},
                    {"containerPort": 53, "hostPort": 53, "protocol": "UDP", "hostIP": "0.0.0.0"},
                    {"containerPort": 9, "hostPort": 9, "hostIP": "127.0.0.1"},
                ]
            },
            initContainers=[
                {"name": "i", "ports": [{"containerPort": 1, "hostPort": 1}]},
                {
                    "name": "side",
                    "restartPolicy": "Always",
                    "ports": [{"containerPort": 2, "hostPort": 2}],
                },
            ],
        )
    )
    assert found == (
        ("tcp", 8080, 80, "", 0),
        ("udp", 53, 53, "", 4),
        ("tcp", 9, 9, "127.0.0.1", 4),
        ("tcp", 2, 2, "", 0),
    )
    with pytest.raises(CniError, match="hostPort 8080"):
        port_mappings(
            pod(
                container={
                    "ports": [{"containerPort": 80, "hostPort": 8080, "hostIP": "localhost"}]
                }
            )
        )


def test_the_rules_are_those_of_portmap(ns: NetNs) -> None:
    before = nat(ns)
    mappings = [PortMapping("tcp", 8080, 80, ""), PortMapping("tcp", 81, 81, "172.17.4.201")]
    set_up(ns, "cbr0", "c1", "10.2.0.5", "10.2.0.0/24", mappings)
    rules = nat(ns).splitlines()
    (chain,) = (line.split()[1] for line in rules if line.startswith("-N CNI-DN-"))
    assert len(chain) == 28
    assert "-A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT" in rules
    assert "-A OUTPUT -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT" in rules
    assert (
        '-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \\"cbr0\\" id: \\"c1\\"" '
        f"-m multiport --dports 8080,81 -j {chain}"
    ) in rules
    assert [line for line in rules if line.startswith(f"-A {chain}")] == [
        f"-A {chain} -s 10.2.0.0/24 -p tcp -m tcp --dport 8080 -j CNI-HOSTPORT-SETMARK",
        f"-A {chain} -s 127.0.0.1/32 -p tcp -m tcp --dport 8080 -j CNI-HOSTPORT-SETMARK",
        f"-A {chain} -p tcp -m tcp --dport 8080 -j DNAT --to-destination 10.2.0.5:80",
        f"-A {chain} -s 10.2.0.0/24 -d 172.17.4.201/32 -p tcp -m tcp --dport 81 "
        "-j CNI-HOSTPORT-SETMARK",
        f"-A {chain} -s 127.0.0.1/32 -d 172.17.4.201/32 -p tcp -m tcp --dport 81 "
        "-j CNI-HOSTPORT-SETMARK",
        f"-A {chain} -d 172.17.4.201/32 -p tcp -m tcp --dport 81 "
        "-j DNAT --to-destination 10.2.0.5:81",
    ]
    # A second pod shares the common rules, and removing the first leaves none of its rules.
    set_up(ns, "cbr0", "c2", "10.2.0.6", "10.2.0.0/24", [PortMapping("udp", 53, 53, "")])
    tear_down(ns, "cbr0", "c1")
    rules = nat(ns).splitlines()
    assert not [line for line in rules if chain in line]
    assert sum("CNI-HOSTPORT-MASQ" in line for line in rules) == 3
    assert sum("-j CNI-DN-" in line for line in rules) == 1
    tear_down(ns, "cbr0", "c2")
    tear_down(ns, "cbr0", "c2")
    assert "CNI-DN-" not in nat(ns)
    assert set(before.splitlines()) <= set(nat(ns).splitlines())


@pytest.mark.slow
def test_sixteen_ports_take_two_rules(ns: NetNs) -> None:
    mappings = [PortMapping("tcp", port, port, "") for port in range(8000, 8016)]
    set_up(ns, "cbr0", "c1", "10.2.0.5", "10.2.0.0/24", mappings)
    assert sum("--dports" in line for line in nat(ns).splitlines()) == 2


def test_an_sctp_host_port_gets_its_rules(ns: NetNs) -> None:
    set_up(ns, "cbr0", "c1", "10.2.0.5", "10.2.0.0/24", [PortMapping("sctp", 5061, 5060, "")])
    assert "-p sctp -m sctp --dport 5061 -j DNAT --to-destination 10.2.0.5:5060" in nat(ns)


def test_a_host_ip_limits_a_port_to_its_family(ns: NetNs) -> None:
    hosts = enumerate(("", "0.0.0.0", "::", "fd00::9"), 1)
    ports = ({"containerPort": 80, "hostPort": port, "hostIP": ip} for port, ip in hosts)
    mappings = port_mappings(pod(container={"ports": [*ports]}))
    set_up(ns, "net", "pod", "10.2.0.5", "10.2.0.0/24", mappings)
    set_up(ns, "net", "pod", "fd00:1::5", "fd00:1::/64", mappings)
    rules = run_iptables(ns.netfilter.of(6), ["-t", "nat", "-S"]).stdout
    assert "--dports 1,2 " in nat(ns)
    assert "--dports 1,3,4 " in rules
    assert "-d fd00::9/128 -p tcp -m tcp --dport 4 -j DNAT --to-destination [fd00:1::5]:80" in rules
    tear_down(ns, "net", "pod")
    assert "CNI-DN" not in run_iptables(ns.netfilter.of(6), ["-t", "nat", "-S"]).stdout
