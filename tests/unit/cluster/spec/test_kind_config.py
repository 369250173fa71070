"""kind's configuration is accepted and rejected as kind does, and nothing in it is ignored."""

from __future__ import annotations

import contextlib
import itertools
import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.cluster.spec.cluster_file import ClusterSpec, load_spec
from podwire.cluster.spec.kind_config.decoder import parse
from podwire.cluster.spec.kind_config.translation import ROLE_LABEL, Translation
from podwire.emulator.base.errors import UsageError

HEAD = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n"


def translate(body: str) -> Translation:
    ports = itertools.count(40000)
    return Translation(parse(HEAD + body), lambda address, protocol: next(ports))


def spec_of(body: str) -> ClusterSpec:
    return load_spec(translate(body).text())


def ports(*mappings: str) -> str:
    return f"nodes: [{{extraPortMappings: [{', '.join(mappings)}]}}]"


def patches(kind: str, **body: object) -> str:
    return f"kubeadmConfigPatches: [{json.dumps(json.dumps({'kind': kind, **body}))}]"


def kubelet_args(kind: str, arguments: object) -> str:
    return patches(kind, nodeRegistration={"kubeletExtraArgs": arguments})


@pytest.mark.parametrize(
    ("networking", "pods", "services"),
    [
        ("ipFamily: dual", "10.244.0.0/16 fd00:10:244::/56", "10.96.0.0/16 fd00:10:96::/112"),
        ("ipFamily: ipv6", "fd00:10:244::/56", "fd00:10:96::/112"),
        (
            "ipFamily: dual, podSubnet: 'fd00:1::/48,10.1.0.0/16', serviceSubnet: 'fd00:2::/108'",
            "fd00:1::/48 10.1.0.0/16",
            "fd00:2::/108 10.96.0.0/16",
        ),
    ],
)
def test_ip_families_have_their_subnets(networking: str, pods: str, services: str) -> None:
    body = f"networking: {{{networking}}}"
    spec = spec_of(body)
    assert translate(body).unsupported == translate(body).warnings == []
    assert " ".join(map(str, spec.network.pod_cidrs)) == pods
    assert " ".join(map(str, spec.service_cidrs)) == services
    assert spec.control_plane_ip6 == spec.nodes[0].ip6


def test_the_default_cluster_is_like_that_of_kind() -> None:
    spec = spec_of("")
    assert (spec.rbac, spec.balancer_pool, spec.addons) == (True, None, (False, False, "standard"))
    assert (str(spec.network.pod_cidr), str(spec.service_cidr)) == ("10.244.0.0/16", "10.96.0.0/16")
    (node,) = spec.nodes
    assert (node.name, node.labels, node.taints) == ("kind-control-plane", {ROLE_LABEL: ""}, ())
    assert node.ip == spec.control_plane_ip


@pytest.mark.parametrize(
    "body",
    [
        "networking: {ipFamily: ipv4, apiServerPort: 0, kubeProxyMode: iptables, dnsSearch: []}",
        "networking: {apiServerPort: -1, disableDefaultCNI: no, podSubnet: '', ipFamily: }",
        "networking: {podSubnet: 10.244.7.7/16, serviceSubnet: 10.96.0.0/16}",
        "featureGates: {}\nruntimeConfig: {}\ncontainerdConfigPatches: []\nnodes: []\nname: kind",
        "kubeadmConfigPatches: []\nkubeadmConfigPatchesJSON6902: []\nnetworking:",
        "nodes: [{role: '', image: '', labels: {}, extraMounts: [], extraPortMappings: }]",
    ],
)
def test_defaults_that_are_spelled_out_change_nothing(body: str) -> None:
    assert translate(body).text() == translate("").text()


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ("nodes: [{}, {role: Worker}]", r"nodes\[1\].role: 'Worker'"),
        ("nodes: 3", "nodes: expected a list, found 3"),
        ("nodes: [worker]", r"nodes\[0\]: expected a mapping"),
        ("nodes: [{role: worker}]", "at least one control-plane"),
        ("nodes: [{name: a}]", r"nodes\[0\].name: unknown field"),
        ("Nodes: []", "Nodes: unknown field"),
        ("name: a\nname: b", "already set"),
        ("name: My_Cluster", "not a valid cluster name"),
        ("---\nname: b", "one YAML document"),
        ("networking: {podSubnet: garbage}", "podSubnet: 'garbage' is not a CIDR"),
        ("networking: {podSubnet: 10.1.0.0}", "is not a CIDR"),
        ("networking: {podSubnet: 10.1.0.0/255.255.0.0}", "is not a CIDR"),
        ("networking: {podSubnet: 'fd00::/56'}", "does not match networking.ipFamily"),
        ("networking: {serviceSubnet: '10.1.0.0/16,10.2.0.0/16'}", "does not match"),
        ("networking: {serviceSubnet: 10.0.0.0/11}", "too large"),
        ("networking: {podSubnet: 10.1.0.0/25}", "cannot be divided"),
        ("networking: {podSubnet: 10.1.0.0/24}\nnodes: [{}, {role: worker}]", "too few subnets"),
        ("networking: {ipFamily: IPv4}", "ipFamily: 'IPv4'"),
        ("networking: {kubeProxyMode: userspace}", "kubeProxyMode: 'userspace'"),
        ("networking: {apiServerPort: 65536}", "invalid port number"),
        ("networking: {apiServerPort: '6443'}", "expected an integer"),
        ("networking: {apiServerAddress: localhost}", "not an IP address"),
        ("networking: {disableDefaultCNI: 'true'}", "expected true or false"),
        ("featureGates: {A: 1}", "featureGates.A: expected true or false"),
        ("containerdConfigPatches: ['[a']", "invalid TOML"),
        ("kubeadmConfigPatches: ['a: [']", "invalid YAML"),
        ("kubeadmConfigPatches: [{kind: InitConfiguration}]", "expected a string"),
        ("nodes: [{extraMounts: [{propagation: none}]}]", "propagation: 'none'"),
        ("nodes: [{labels: {node-role.kubernetes.io/worker: ''}}]", "reserved label"),
        ("nodes: [{labels: {a: 'b c'}}]", "is not a valid label value"),
        (kubelet_args("InitConfiguration", {"node-labels": "k8s.io/a=b"}), "reserved label"),
        (ports("{hostPort: 80}"), "containerPort: invalid port number 0"),
        (ports("{containerPort: 80, hostPort: -2}"), "hostPort: invalid port number"),
        (ports("{containerPort: 80, protocol: http}"), "protocol: 'HTTP'"),
        (ports("{containerPort: 80, listenAddress: here}"), "not an IP address"),
        (
            ports(
                "{containerPort: 1, hostPort: 80}",
                "{containerPort: 2, hostPort: 80, listenAddress: 127.0.0.2, protocol: tcp}",
            ),
            "80/TCP is already used",
        ),
    ],
)
def test_what_fails_on_kind_is_rejected(body: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        translate(body)


@pytest.mark.parametrize(
    "text", ["", "[]", "nodes: []", HEAD.replace("alpha4", "alpha3"), HEAD.replace("Cl", "cl")]
)
def test_the_header_is_required(text: str) -> None:
    with pytest.raises(UsageError, match=r"expected|unknown (apiVersion|kind)"):
        parse(text)


@pytest.mark.parametrize(
    ("body", "is_unsupported", "field"),
    [
        ("networking: {kubeProxyMode: none}", True, "kubeProxyMode"),
        ("networking: {dnsSearch: [example.org]}", True, "dnsSearch"),
        ("networking: {apiServerAddress: '::1'}", True, "apiServerAddress"),
        ("featureGates: {A: true}", True, "featureGates"),
        ("runtimeConfig: {api/alpha: false}", True, "runtimeConfig"),
        ("nodes: [{extraMounts: [{hostPath: /a, containerPath: /b}]}]", True, "extraMounts"),
        (ports("{containerPort: 80, protocol: sctp}"), True, "extraPortMappings"),
        ("networking: {kubeProxyMode: ipvs}", False, "kubeProxyMode"),
        ("networking: {disableDefaultCNI: true}", False, "disableDefaultCNI"),
        ("containerdConfigPatches: ['a = 1']", False, "containerdConfigPatches"),
        ("containerdConfigPatchesJSON6902: ['[]']", False, "containerdConfigPatchesJSON6902"),
        ("kubeadmConfigPatchesJSON6902: [{patch: '[]'}]", False, "PatchesJSON6902"),
        ("nodes: [{kubeadmConfigPatchesJSON6902: [{}]}]", False, "PatchesJSON6902"),
        ("nodes: [{image: kindest/node:v1.30.0}]", False, "image"),
        ("nodes: [{}, {}]", False, "high availability"),
        (patches("KubeletConfiguration", maxPods=5), False, "KubeletConfiguration.maxPods"),
        (kubelet_args("InitConfiguration", {"node-labels": "a=b", "v": "4"}), False, "Args.v"),
        (kubelet_args("JoinConfiguration", {"node-labels": "a=b"}), False, "JoinConfiguration"),
    ],
)
def test_what_has_no_effect_is_named(body: str, is_unsupported: bool, field: str) -> None:
    found = translate(body)
    assert bool(found.unsupported) == is_unsupported
    (line,) = found.unsupported + found.warnings
    assert field in line
    assert is_unsupported or "not emulated" in line


def test_labels_keep_their_spelling() -> None:
    labels = "{a: 1.10, b: yes, 7: 010, d: , e: 1e3, topology.kubernetes.io/zone: z}"
    assert spec_of(f"nodes: [{{}}, {{role: worker, labels: {labels}}}]").nodes[1].labels == {
        "a": "1.10",
        "b": "yes",
        "7": "010",
        "d": "",
        "e": "1e3",
        "topology.kubernetes.io/zone": "z",
    }


def test_a_mapping_without_a_host_port_gets_a_free_one() -> None:
    body = ports("{containerPort: 80}", "{containerPort: 53, hostPort: -1, protocol: udp}")
    published = [str(port) for port in spec_of(body).nodes[0].published]
    assert published == ["127.0.0.1:40000:80/tcp", "127.0.0.1:40001:53/udp"]
    assert "127.0.0.1:40000" in translate(body).chosen[0]


def test_only_a_single_node_loses_the_control_plane_taint() -> None:
    nodes = spec_of("nodes: [{}, {}]").nodes
    assert [(node.name, len(node.taints)) for node in nodes] == [
        ("kind-control-plane", 1),
        ("kind-control-plane2", 1),
    ]


def test_patches_reach_the_nodes_that_kubeadm_uses_them_on() -> None:
    join = kubelet_args(
        "JoinConfiguration",
        [
            {"name": "node-labels", "value": "a=b"},
            {"name": "register-with-taints", "value": "gpu=1:NoExecute"},
        ],
    )
    no_taints = patches("InitConfiguration", nodeRegistration={"taints": []})
    first, worker = spec_of(f"{join}\nnodes: [{{{no_taints}}}, {{role: worker}}]").nodes
    assert ("a" in first.labels, first.taints) == (False, ())
    assert worker.labels == {"a": "b"}
    assert worker.taints == ({"key": "gpu", "value": "1", "effect": "NoExecute"},)


def test_a_patch_sets_the_range_of_node_ports() -> None:
    server = {"extraArgs": {"service-node-port-range": "8000-9000"}}
    assert spec_of(patches("ClusterConfiguration", apiServer=server)).node_ports == (8000, 9000)


@pytest.mark.parametrize("subnet", ["172.16.0.0/12", "10.1.0.0/23"])
def test_every_pod_subnet_that_fits_on_kind_fits(subnet: str) -> None:
    spec = spec_of(f"networking: {{podSubnet: {subnet}}}\nnodes: [{{}}, {{role: worker}}]")
    assert str(spec.network.pod_cidr) == subnet


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-2, 70000) | st.text("a=:,/.1\n", max_size=6),
    lambda inner: (
        st.lists(inner, max_size=2)
        | st.dictionaries(
            st.sampled_from(["name", "key", "taints", "kubeletExtraArgs", "node-labels", "a\nb"]),
            inner,
            max_size=2,
        )
    ),
    max_leaves=5,
)


@given(VALUES)
def test_any_patch_is_rejected_or_gives_a_valid_cluster(value: Any) -> None:
    text = None
    with contextlib.suppress(UsageError):
        text = translate(patches("InitConfiguration", nodeRegistration=value)).text()
    assert text is None or load_spec(text).nodes
