"""The plan of a cluster keeps what the network sees of the input, and nothing else."""

from __future__ import annotations

import json
from ipaddress import ip_address, ip_network
from itertools import combinations
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.apps.reach.blueprint.plan import Blueprint, plan
from podwire.apps.reach.core.ends import WORKLOAD
from podwire.apps.reach.inputs.capacity import MAX_WORKLOADS
from podwire.apps.reach.inputs.model import Document, Inputs
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip
from tests.support.dumps import (
    Object,
    api_server,
    blueprint_of,
    node,
    obj,
    pod,
    pod_spec,
    policy,
    service,
    workload,
)
from tests.support.effort import examples

HOSTS = st.builds(
    "{}.{}.{}".format,
    st.sampled_from(["10.0", "10.1", "10.128", "100.64", "172.16", "192.168", "34.9"]),
    st.sampled_from([1, 2, 64, 254]),
    st.sampled_from([0, 1, 2, 3, 4, 10, 200, 255]),
)


def of_kind(blueprint: Blueprint, kind: str) -> dict[str, Object]:
    return {each["metadata"]["name"]: each for each in blueprint.objects if each["kind"] == kind}


@settings(max_examples=examples(60), deadline=None)
@given(
    st.lists(HOSTS, min_size=5, max_size=12, unique=True),
    st.integers(1, 3),
    st.sampled_from(["10.96.0.0/12", "172.20.0.0/16", "10.8.32.0/20", "10.7.0.64/27"]),
    st.sets(st.integers(2, 1 << 20), max_size=3),
    st.booleans(),
)
def test_every_address_of_a_dump_is_kept(
    hosts: list[str], count: int, cidr: str, offsets: set[int], is_api_on_node: bool
) -> None:
    network = ip_network(cidr)
    api, nodes, pods = hosts[is_api_on_node], hosts[1 : count + 1], hosts[count + 1 :]
    virtual = sorted({str(network[2 + each % (network.num_addresses - 3)]) for each in offsets})
    blueprint = blueprint_of(
        *(node(f"n{at}", ip) for at, ip in enumerate(nodes)),
        *(pod(f"p{at}", f"n{at % count}", ip, {}) for at, ip in enumerate(pods)),
        *(service(f"s{at}", None, {"port": 80}, clusterIP=ip) for at, ip in enumerate(virtual)),
        *api_server(str(network[1]), api, 443),
    )
    spec = load_spec(json.dumps(blueprint.cluster))
    assert [format_ip(each.ip) for each in spec.nodes[:count]] == nodes
    assert (format_ip(spec.control_plane_ip), spec.control_plane_port) == (api, 443)
    assert format_ip(spec.service_cidr.host(1)) == str(network[1])
    services = [each["spec"]["clusterIP"] for each in of_kind(blueprint, "Service").values()]
    assert {*services} == {*virtual, format_ip(spec.kubelet.cluster_dns)}
    assert len(services) == len({*services})
    assert all(parse_ip(ip) in spec.service_cidr for ip in services)
    for at, ip in enumerate(pods):
        assert (
            f'["{ip}"]' in of_kind(blueprint, "Pod")[f"p{at}"]["metadata"]["annotations"].values()
        )
        assert any(parse_ip(ip) in each for each in blueprint.pod_ranges)
        assert ip in blueprint.cluster["network"]["reservedCIDRs"]
    assert not any(
        a.overlaps(b) for a, b in combinations((*blueprint.pod_ranges, spec.service_cidr), 2)
    )
    added = [spec.gateway, spec.etcd_ip, *(each.ip for each in spec.machines[count:])]
    assert not {*map(format_ip, added)} & {*nodes, *pods, *services}
    assert len({*added}) == len(added)


def test_assumed_ranges_and_machines_avoid_what_policies_name() -> None:
    def blocks(*cidrs: str) -> Blueprint:
        rule = {"to": [{"ipBlock": {"cidr": each}} for each in cidrs]}
        return blueprint_of(workload("Deployment", "web"), policy("p", {}, "egress", rule))

    assert blocks("0.0.0.0/0").cluster == blocks("192.168.0.0/16").cluster
    assert not blocks("10.0.0.0/8").cluster["network"]["podCIDR"].startswith("10.")
    internet = {"to": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["192.168.0.0/16"]}}]}
    assert blueprint_of(policy("p", {}, "egress", internet)).pod_ranges[0].network >> 24 == 192
    named = "10.244.3.0/24", "10.245.0.0/16", "10.96.0.1/32", "10.16.0.0/12"
    blueprint = blocks(*named)
    file = blueprint.cluster
    for cidr in (file["network"]["podCIDR"], file["serviceCIDR"], file["nodeNetwork"]["cidr"]):
        assert not any(ip_network(cidr).overlaps(ip_network(each)) for each in named)
        assert any(cidr in each for each in blueprint.assumptions)
    rule = {"from": [{"ipBlock": {"cidr": "10.20.0.0/28"}}]}
    file = blueprint_of(node("n", "10.20.0.99"), policy("p", {}, "ingress", rule)).cluster
    assert ip_address(file["nodeNetwork"]["firstClient"]) not in ip_network("10.20.0.0/28")


def test_a_cluster_file_sets_ranges_and_nodes() -> None:
    file = {"network": {"podCIDR": "172.30.0.0/16"}, "serviceCIDR": "172.21.0.0/16"}
    nodes = ["a", {"name": "b", "ip": "192.168.1.7", "labels": {"x": "y"}}]
    blueprint = blueprint_of(workload("Deployment", "web"), file={**file, "nodes": nodes})
    spec = load_spec(json.dumps(blueprint.cluster))
    assert (str(spec.network.pod_cidr), str(spec.service_cidr)) == (
        "172.30.0.0/16",
        "172.21.0.0/16",
    )
    assert (spec.nodes[1].ip, spec.nodes[1].labels) == (parse_ip("192.168.1.7"), {"x": "y"})
    assert not any("172." in each for each in blueprint.assumptions if "assumed to have" in each)


def test_nothing_private_is_stored() -> None:
    secret = {
        "env": [{"name": "A", "value": "hunter2"}],
        "args": ["hunter2"],
        "command": ["hunter2"],
    }
    spec = {"containers": [{"name": "main", "image": "hunter2", **secret}]}
    objects = [
        workload("Deployment", "web", spec),
        pod("one", "n", "10.1.0.2", {}, **spec),
        service("web", {"app": "web"}, {"port": 80}),
        policy("p", {}, "ingress"),
        obj("Namespace", "default"),
        obj("ServiceAccount", "robot"),
        node("n", "10.0.0.2"),
        obj("ConfigMap", "kube-system/coredns", data={"Corefile": "# hunter2"}),
    ]
    for each in objects:
        each["metadata"]["annotations"] = {"note": "hunter2"}
    blueprint = blueprint_of(*objects)
    assert "hunter2" not in json.dumps([blueprint.cluster, blueprint.objects])


def test_finished_and_terminating_pods_are_replaced_by_one_of_the_template() -> None:
    done = pod("once-1", "n", "10.1.0.2", {"app": "once"}, "Job/once")
    done["status"]["phase"] = "Succeeded"
    leaving = pod("old", "n", "10.1.0.3", {})
    leaving["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    blueprint = blueprint_of(
        done, leaving, workload("Job", "once"), pod("new", "n", "10.1.0.2", {})
    )
    assert [*of_kind(blueprint, "Pod")] == ["new"]
    template = of_kind(blueprint, "Job")["once"]["spec"]["template"]
    assert template["metadata"]["annotations"] == {WORKLOAD: "job/once"}


def test_pods_without_nodes_get_no_daemonset_and_name_their_deployment() -> None:
    pods = [
        pod("agent-1", "", "", {"app": "agent"}, "DaemonSet/agent"),
        pod("web-7df8cb8c66-x", "", "", {"app": "web"}, "ReplicaSet/web-7df8cb8c66"),
    ]
    blueprint = blueprint_of(*pods)
    assert [*blueprint.workloads] == [("default", "daemonset/agent"), ("default", "deployment/web")]
    assert not of_kind(blueprint, "DaemonSet")


def test_a_daemonset_that_fits_no_node_is_named() -> None:
    windows = workload("DaemonSet", "agent", pod_spec(nodeSelector={"kubernetes.io/os": "windows"}))
    blueprint = blueprint_of(node("n", "10.0.0.2"), windows)
    assert not blueprint.workloads
    assert "No node fits, so no pod runs, of default/daemonset/agent." in blueprint.assumptions
    assert ("default", "daemonset/agent") in blueprint_of(windows).workloads


@pytest.mark.parametrize(
    ("objects", "file", "message"),
    [
        ([node("n", "fd00::2")], {}, "Node n has only IPv6 addresses"),
        ([pod("p", "n", "fd00::9", {})], {}, "Pod default/p has only an IPv6 address"),
        ([node("n", "10.0.0.2")], {"nodes": 2}, "the input has Nodes"),
        (
            [policy("p", {}, "ingress")],
            {"network": {"type": "gossip", "networkPolicies": False}},
            "does not enforce NetworkPolicy p",
        ),
        ([node("n", "10.0.0.2")], {"racks": 2}, "racks: cannot be combined"),
        ([node("n", "10.0.0.2")], {"kubelet": 5}, "kubelet: expected a mapping"),
        ([node("n", "10.0.0.2")], {"servceCIDR": "x"}, "servceCIDR: unknown field"),
    ],
)
def test_what_cannot_be_reproduced_is_rejected(
    objects: list[Object], file: Any, message: str
) -> None:
    with pytest.raises(UsageError, match=message):
        blueprint_of(*objects, file=file)


def test_too_many_workloads_are_rejected() -> None:
    pods = (obj("Pod", f"default/p{at}", spec={}) for at in range(MAX_WORKLOADS + 1))
    with pytest.raises(UsageError, match=f"the limit is {MAX_WORKLOADS}"):
        plan(Inputs(tuple(Document(each, "") for each in pods), (), (), {}))
