"""Network namespaces are named by their pods and machines, and get commands that run in them."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.model.attempt import Client
from podwire.diagnosis.core.model.finding import Depth, FindingKind, Subject
from podwire.diagnosis.core.views.places import (
    is_router,
    machine_with,
    place_at,
    place_with,
    places,
)
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.packets import (
    CLIENT_IP,
    NODE_0_IP,
    NODE_1,
    NODE_1_IP,
    WEB,
    WEB_IP,
    WEB_POD,
    scene,
)

STRAY = ("node-2", {"namespaces": [build.namespace(), build.namespace("lab")]})


def test_the_places_of_a_cluster_are_its_machines_and_pods():
    names = list(map(str, places(scene(STRAY))))
    assert names == ["node-0", "pod client", "node-1", "pod web", "node-2"]


def test_a_namespace_without_a_pod_has_the_name_of_the_kernel():
    assert str(place_at(scene(STRAY), "node-2", "lab")) == "namespace lab of node-2"


def test_a_namespace_that_is_gone_or_on_a_silent_machine_is_not_found():
    assert place_at(scene(), "node-0", "cni-web") is None
    assert place_at(scene(silent={"node-1": "hangs"}), *WEB) is None
    assert place_with(scene(), "10.9.9.9") is None


@pytest.mark.parametrize(
    "changes",
    [
        [(WEB, "eth0", {"addresses": []})],
        [(WEB, "lo", {"addresses": [f"{CLIENT_IP}/32"]})],
        [(WEB, {"assigned": []})],
    ],
)
def test_a_pod_is_known_by_its_assigned_address_or_else_by_those_of_its_devices(changes):
    assert place_at(scene(*changes), *WEB).pod == WEB_POD


def test_a_machine_that_has_the_address_of_a_pod_is_not_that_pod():
    assert place_at(scene((NODE_1, {"assigned": [WEB_IP]})), *NODE_1).pod is None


def test_devices_are_found_by_name_and_by_whole_address():
    node = place_with(scene(), NODE_0_IP)
    assert node.device("cni0")["kind"] == "bridge"
    assert node.device("cni1") is None
    assert node.devices_with(NODE_0_IP) == [node.device("eth0")]
    assert node.devices_with(NODE_0_IP[:-1]) == []


@pytest.mark.parametrize(
    ("version", "line", "expected"),
    [
        (4, "iptables -S", "iptables -S"),
        (6, "iptables -S", "ip6tables -S"),
        (4, "ip route flush", "ip route flush"),
        (6, "ip route flush", "ip -6 route flush"),
        (6, "ip rule", "ip -6 rule"),
        (6, "ip link", "ip link"),
    ],
)
def test_a_command_is_for_the_ip_version_and_enters_a_pod_from_its_node(version, line, expected):
    evidence = scene(version=version)
    assert str(place_at(evidence, *NODE_1).command(line)) == f"podwire exec node-1 -- {expected}"
    in_pod = f"podwire exec node-1 -- ip netns exec cni-web {expected}"
    assert str(place_at(evidence, *WEB).command(line)) == in_pod


@pytest.mark.parametrize(
    ("where", "name", "subject"),
    [
        (WEB, "Pod web", Subject("Pod", "web", "default")),
        (NODE_1, "node-1", Subject("Machine", "node-1")),
        (("node-2", "lab"), "Namespace lab of node-2", Subject("Machine", "node-2")),
    ],
)
def test_a_finding_is_about_the_pod_or_else_the_machine(where, name, subject):
    place = place_at(scene(STRAY), *where)
    finding = place.finding(FindingKind.MTU, Depth.KERNEL, f"{place} fails", "Fix", "peer", "no")
    assert (finding.cause, finding.subject) == (f"{name} fails, so no.", subject)
    assert (finding.node, finding.peer) == (where[0], "peer")


def test_the_machine_of_an_address_is_known_also_if_it_is_silent():
    evidence = scene(silent={"node-1": "hangs"})
    owners = [machine_with(evidence, ip) for ip in ("10.244.0.1", NODE_1_IP, WEB_IP, "10.9.9.9")]
    assert owners == ["node-0", "node-1", "node-1", ""]


def test_only_a_machine_of_that_kind_is_a_router():
    evidence = scene(topology=build.topology("node-0", build.machine("r-5", "router")))
    assert [is_router(evidence, name) for name in ("r-5", "node-0", "x")] == [True, False, False]


def test_a_client_uses_its_first_address_of_an_ip_version():
    dual = Client("c", "n", "10.0.0.1", addresses=("10.0.0.1", "fd00::1", "fd00::2"))
    assert dual.of_version(6) == dual._replace(ip="fd00::1")
    single = Client("c", "n", "10.0.0.1")
    assert (single.of_version(4).ip, single.of_version(6).ip) == ("10.0.0.1", "")
