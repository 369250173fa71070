"""The indexes of the evidence, and its projection onto one IP version."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire.diagnosis.core.model import families
from podwire.diagnosis.core.model.evidence import Evidence, has_lost_sandbox
from podwire.emulator.net.topology import Address
from tests.support.diagnosis.evidence import (
    cluster,
    device,
    endpoint_slice,
    interface,
    machine,
    namespace,
    node,
    pod,
    pod_namespace,
    service,
    topology,
)

DUAL = {6: ("fd00::/56", "fd01::/112"), 4: ("10.244.0.0/16", "10.96.0.0/16")}
BOTH = {"ipFamilies": ["IPv4", "IPv6"], "clusterIPs": ["10.96.0.20", "fd01::20"]}
TERMINATED, RUNNING = {"state": {"terminated": {}}}, {"state": {"running": {}}}


def sandbox(status: str) -> dict[str, Any]:
    ready = {"type": "Ready", "status": "False"}
    return {"conditions": [ready, {"type": "PodReadyToStartContainers", "status": status}]}


@pytest.mark.parametrize(
    ("status", "is_lost"),
    [
        (sandbox("False"), True),
        (sandbox("True") | {"containerStatuses": [TERMINATED]}, False),
        (sandbox("False") | {"podIP": ""}, False),
        (sandbox("False") | {"phase": "Failed"}, False),
        ({"containerStatuses": [TERMINATED, TERMINATED]}, True),
        ({"containerStatuses": [TERMINATED, RUNNING]}, False),
        ({"containerStatuses": None, "conditions": None}, False),
    ],
)
def test_a_sandbox_is_lost_by_its_condition_or_else_by_its_containers(
    status: dict[str, Any], is_lost: bool
) -> None:
    assert has_lost_sandbox(pod("web", status=status)) is is_lost


def test_an_address_belongs_to_the_pod_that_currently_has_it() -> None:
    current, stale = pod("current"), pod("stale", status=sandbox("False"))
    others = [
        pod("host", ip="172.18.0.10", spec={"hostNetwork": True}),
        pod("done", ip="10.244.0.6", status={"phase": "Succeeded"}),
        pod("new", ip=""),
    ]
    for pods in ([current, stale], [stale, current]):
        assert cluster(objects=[*others, *pods]).pods_by_address == {"10.244.0.5": current}


def test_an_assigned_address_stays_its_owners_and_dummy_devices_own_none() -> None:
    web = pod("web")
    devices = [device("eth0", "10.244.0.5/24", "1.1.1.1/32")]
    devices += [
        device("lo", "127.0.0.1/8", kind="lo"),
        device("ipvs", "10.96.0.1/32", kind="dummy"),
    ]
    evidence = cluster(
        node("node-0", pods=[pod_namespace(web, devices=[])]),
        node("node-1", namespaces=[namespace(devices=devices)]),
        objects=[web, pod("on-root", ip="1.1.1.1"), pod("nowhere", ip="2.2.2.2")],
    )
    owners = {ip: (owner.node, owner.namespace["name"]) for ip, owner in evidence.owners.items()}
    assert owners == {
        "172.18.0.10": ("node-0", "root"),
        "10.244.0.5": ("node-0", "cni-web"),
        "1.1.1.1": ("node-1", "root"),
    }
    assert evidence.pod_names == {"cni-web": "web"}


def test_indexes_and_derived_values_are_computed_once() -> None:
    calls = []

    def by_initial(evidence: Evidence) -> Any:
        calls.append("index")
        return ((each["metadata"]["name"][0], each) for each in evidence.all("Pod"))

    def count(evidence: Evidence) -> int:
        calls.append("count")
        return len(evidence.nodes)

    pods = [pod("aa"), pod("b"), pod("ab", namespace="x")]
    evidence = cluster(objects=pods)
    assert [evidence.find(by_initial, key) for key in "az"] == [[pods[0], pods[2]], ()]
    assert [evidence.derived(count), evidence.derived(count), calls] == [3, 3, ["index", "count"]]
    assert (evidence.get("Pod", "ab", "x"), evidence.get("Pod", "ab")) == (pods[2], None)


def test_a_projection_has_the_ranges_and_kernel_state_of_its_version() -> None:
    state = node("node-0", versions={"6": {"subnets": ["fd00::/64"]}})
    whole = cluster(state, ranges=DUAL)
    ipv6 = whole.of_version(6)
    assert (ipv6.version, ipv6.pod_cidr, ipv6.service_cidr) == (6, *DUAL[6])
    assert ipv6.nodes["node-0"] == state | {"subnets": ["fd00::/64"]}
    assert ipv6.of_version(4).nodes["node-0"] == state
    assert ipv6.of_version(4).of_version(6) is ipv6
    assert whole.of_version(4).origin is whole
    assert (whole.versions, cluster().versions) == ((6, 4), (4,))
    assert cluster().of_version(6).version == 4


def test_new_facts_reach_all_versions() -> None:
    ipv6 = cluster(ranges=DUAL).of_version(6).with_facts(api_error="down")
    assert (ipv6.api_error, ipv6.of_version(4).api_error) == ("down", "down")
    assert ipv6.of_version(6) is ipv6
    assert cluster().with_facts(api_error="down").origin is None


def test_a_pod_has_the_address_of_the_version_or_none() -> None:
    dual = pod("dual", status={"podIPs": [{"ip": "10.244.0.5"}, {"ip": "fd00::5"}]})
    pending = {"metadata": {"name": "pending"}}
    projected = families.objects_in({"Pod": [dual, pod("single"), pending]}, 6)["Pod"]
    assert [each["status"]["podIP"] for each in projected[:2]] == ["fd00::5", ""]
    assert projected[2] == pending
    assert families.objects_in({}, 6) == {}


def test_only_a_dual_stack_service_is_projected() -> None:
    ingress = [{"ip": "1.1.1.1"}, {"ip": "fd02::1"}, {"hostname": "lb"}]
    external = {
        "externalIPs": ["2.2.2.2", "fd03::1"],
        "status": {"loadBalancer": {"ingress": ingress}},
    }
    single = service("single", **external)
    services = [service("dual", **BOTH, **external), single]
    slices = [
        endpoint_slice("dual"),
        endpoint_slice("dual", addressType="IPv6"),
        endpoint_slice("single"),
    ]
    projected = families.objects_in({"Service": services, "EndpointSlice": slices, "X": []}, 6)
    dual, unchanged = projected["Service"]
    assert (dual["spec"]["clusterIP"], dual["spec"]["externalIPs"]) == ("fd01::20", ["fd03::1"])
    assert dual["status"]["loadBalancer"]["ingress"] == ingress[1:]
    assert (unchanged, projected["EndpointSlice"], projected["X"]) == (single, slices[1:], [])
    headless = service("headless", ip="None", ipFamilies=BOTH["ipFamilies"])
    assert families.service_in(headless, 4)["spec"]["clusterIP"] == "None"
    assert families.service_in(service("new", **BOTH | {"clusterIPs": None}), 6)["status"] == {
        "loadBalancer": {"ingress": []}
    }


def test_the_ipv6_topology_has_its_addresses_first_and_its_gateways() -> None:
    ipv4, ipv6 = Address.parse("172.18.0.10/24"), Address.parse("fd00::10/64")
    nic = replace(interface(str(ipv4)), addresses=(ipv4, ipv6))
    network = topology(machine("node-0", interfaces=(nic,), gateway6=7))
    assert families.topology_in(network, 4) is network
    projected = families.topology_in(network, 6).by_name
    assert (projected["node-0"].nic.addresses, projected["node-0"].gateways) == ((ipv6, ipv4), (7,))
    assert projected["etcd"].gateways == ()


def test_addresses_are_selected_and_widened_by_their_version() -> None:
    assert families.only(["", "1.1.1.1", "::1"], 4) == ("1.1.1.1",)
    assert [*map(families.host_prefix, ("1.1.1.1", "::1"))] == ["1.1.1.1/32", "::1/128"]
