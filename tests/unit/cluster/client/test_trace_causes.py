"""What podwire trace says where the steps of a probe do not tell why there was no answer."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.cluster.client.trace_causes import (
    addresses_of,
    cut_link,
    interface_down,
    missing_route,
    nobodys,
    refusing,
    service_cause,
    silent_machine,
)
from podwire.emulator.net.faults import LinkFault, machines

SERVICE: dict[str, Any] = {
    "metadata": {"namespace": "default", "name": "idle"},
    "spec": {"clusterIP": "10.3.0.9", "ports": [{"port": 80}, {"port": 53, "protocol": "UDP"}]},
}


def endpoint_slice(**conditions: bool) -> dict[str, Any]:
    labels = {"kubernetes.io/service-name": "idle"}
    return {
        "metadata": {"namespace": "default", "name": "idle-x", "labels": labels},
        "endpoints": [{"addresses": ["10.2.0.2"], "conditions": conditions}],
    }


@pytest.mark.parametrize(
    ("ip", "port", "udp", "cause"),
    [
        (
            "10.3.0.9",
            0,
            False,
            "10.3.0.9 belongs to Service default/idle, which does not reply to pings; its ports: "
            "80/TCP, 53/UDP",
        ),
        (
            "10.3.0.9",
            81,
            False,
            "Service default/idle has no port 81/TCP; its ports: 80/TCP, 53/UDP",
        ),
        (
            "10.3.0.9",
            80,
            True,
            "Service default/idle has no port 80/UDP; its ports: 80/TCP, 53/UDP",
        ),
        ("10.3.0.9", 80, False, ""),
        ("10.3.0.8", 81, False, ""),
    ],
)
def test_a_service_answers_at_its_ports_only(ip: str, port: int, udp: bool, cause: str) -> None:
    assert service_cause([SERVICE], [endpoint_slice(ready=True)], ip, port, udp) == cause


@pytest.mark.parametrize(
    ("conditions", "there"),
    [
        ({"ready": True}, True),
        ({}, True),
        ({"ready": False}, False),
        ({"ready": False, "serving": True, "terminating": True}, True),
    ],
)
def test_a_service_without_endpoints_is_named(conditions: dict[str, bool], there: bool) -> None:
    without = "Service default/idle has no endpoints: it has no selector"
    found = service_cause([SERVICE], [endpoint_slice(**conditions)], "10.3.0.9", 80, False)
    assert found == ("" if there else without)
    other = endpoint_slice(ready=True)
    other["metadata"]["namespace"] = "shop"
    assert service_cause([SERVICE], [other], "10.3.0.9", 80, False) == without
    chosen = {**SERVICE, "spec": {**SERVICE["spec"], "selector": {"app": "a"}}}
    said = "Service default/idle has no endpoints: no pod with app=a is ready"
    assert service_cause([chosen], [], "10.3.0.9", 80, False) == said


@pytest.mark.parametrize(
    ("detail", "packet"),
    [
        ("eth0 transmits", "IP 172.17.4.201.40000 > 172.17.4.202.8472: VXLAN"),
        ("eth0 transmits", "IP 172.17.4.201 > 172.17.4.202: IP 10.2.1.2 > 10.2.2.2: ICMP"),
        (
            "172.17.4.202 dev eth0 lladdr 02:42:ac:11:04:ca REACHABLE",
            "IP 10.2.1.2 > 10.2.2.2: ICMP",
        ),
    ],
)
def test_a_silent_node_is_named_if_the_probe_was_sent_to_it(detail: str, packet: str) -> None:
    step = {"detail": detail, "packet": packet}
    silent = {"172.17.4.201": "", "172.17.4.202": "node-1 hangs", "172.17.4.20": "another"}
    assert silent_machine([step], silent) == "node-1 hangs"
    assert silent_machine([step], {"172.17.4.203": "node-2 hangs"}) == ""


FLANNEL = {
    "node-0": {"10.2.0.2": ["10.2.0.0/24", "0.0.0.0/0"], "10.2.1.3": ["10.2.1.0/24", "0.0.0.0/0"]},
    "node-1": {"10.2.0.2": ["10.2.0.0/24", "0.0.0.0/0"], "10.2.1.3": ["10.2.1.0/24", "0.0.0.0/0"]},
}
OWNERS = {"10.2.0.2": "node-0", "10.2.1.3": "node-1"}


@pytest.mark.parametrize("left", [[], ["0.0.0.0/0"]])
@pytest.mark.parametrize(
    ("node", "address", "said"),
    [
        (
            "node-0",
            "10.2.1.3",
            "node-0 has no route to 10.2.1.0/24, the subnet of 10.2.1.3 on node-1",
        ),
        (
            "node-1",
            "10.2.0.2",
            "node-1 has no route to 10.2.0.0/24, the subnet of 10.2.0.2 on node-0",
        ),
    ],
)
def test_a_missing_route_is_named_there_and_back(
    node: str, address: str, said: str, left: list[str]
) -> None:
    assert missing_route(FLANNEL, OWNERS) == ""
    assert missing_route(FLANNEL | {node: FLANNEL[node] | {address: left}}, OWNERS) == said


def test_a_missing_route_is_that_of_the_block_where_pods_have_their_own() -> None:
    """As with Calico."""
    at_home = {"10.4.7.66": ["10.4.7.66/32", "10.4.7.64/26", "0.0.0.0/0"]}
    routes = {"node-0": {"10.4.7.66": ["0.0.0.0/0"]}, "node-1": at_home}
    said = "node-0 has no route to 10.4.7.64/26, the subnet of 10.4.7.66 on node-1"
    assert missing_route(routes, {"10.4.7.66": "node-1"}) == said


def test_addresses_are_found_beside_ports_and_inside_of_tunnels() -> None:
    packet = "IP 172.17.4.1.40000 > 172.17.4.2.8472: VXLAN: IP 10.2.0.2.55194 > 10.2.1.3.80: [S]"
    assert addresses_of([{"packet": packet}]) == {
        "172.17.4.1", "172.17.4.2", "10.2.0.2", "10.2.1.3",
    }  # fmt: skip


def test_a_question_by_arp_gets_lost_on_a_cut_link() -> None:
    steps = [{"node": "node-0", "detail": "10.44.0.1 dev weave INCOMPLETE: asking by ARP"}]
    owners = {"10.44.0.1": "node-1"}
    # The answer takes the other direction.
    cut = LinkFault(machines("node-1"), machines("node-0"), one_way=True)
    assert cut_link(steps, owners, [cut]) == "node-1 → node-0 is cut (podwire heal)"
    assert cut_link(steps, owners, [LinkFault(machines("node-2"), machines("node-0"))]) == ""
    assert cut_link(steps, {}, [cut]) == ""
    assert cut_link([{"node": "node-0", "detail": "eth0 transmits"}], owners, [cut]) == ""


def test_who_refuses_is_named_by_its_own_address() -> None:
    """Not by that of the Service, which the answer has at the end of its way."""
    sent = {
        "node": "node-0",
        "netns": "cni-c",
        "packet": "IP 10.2.1.2.999 > 10.3.0.9.81: Flags [S]",
    }
    reset = {
        "node": "node-1",
        "netns": "root",
        "packet": "IP 10.2.2.2.8181 > 10.2.1.2.999: Flags [R.], seq 0",
    }
    back = {
        "node": "node-0",
        "netns": "cni-c",
        "packet": "IP 10.3.0.9.81 > 10.2.1.2.999: Flags [R.]",
    }
    told = "nothing listens on port 8181 of pod web (10.2.2.2)"
    assert refusing([sent, {**reset, "netns": "cni-w"}, back], {"cni-w": "web"}) == told
    assert refusing([reset], {}) == "nothing listens on port 8181 of node-1 (10.2.2.2)"
    assert not refusing([sent], {})


@pytest.mark.parametrize(
    ("ip", "told"),
    [
        ("10.3.0.9", ""),
        (
            "10.3.0.8",
            "no Service has the address 10.3.0.8, which is in the Service range (10.3.0.0/16)",
        ),
        ("10.2.0.8", "no pod has the address 10.2.0.8, which is in the pod range (10.2.0.0/16)"),
        ("8.8.8.8", "8.8.8.8 is an Internet address, and the cluster has no Internet access"),
        ("172.17.4.9", ""),
    ],
)
def test_an_address_that_nobody_has_is_named(ip: str, told: str) -> None:
    assert nobodys(ip, "10.2.0.0/16", "10.3.0.0/16", {"10.3.0.9"}) == told


def test_an_interface_that_is_down_is_named_if_the_probe_needs_it() -> None:
    def space(name: str, ip: str, *down: str) -> dict[str, Any]:
        return {"name": name, "addresses": [ip], "down": down}

    spaces = {
        "node-0": [space("root", "172.17.4.1", "tunl0"), space("cni-1", "10.2.0.2", "eth0")],
        "node-1": [space("root", "172.17.4.2", "eth0"), space("cni-2", "10.2.1.2")],
    }
    for addresses, cause in (
        ({"172.17.4.1", "172.17.4.2"}, "eth0 is down on node-1"),
        ({"172.17.4.1", "10.2.1.2"}, "eth0 is down on node-1"),
        ({"172.17.4.1", "10.2.0.2"}, "eth0 is down in pod web"),
        ({"172.17.4.2", "10.2.1.2"}, ""),
        ({"172.17.4.1", "172.17.4.9"}, ""),
    ):
        assert interface_down(spaces, addresses, {"cni-1": "web"}) == cause
