"""A kind or k3d cluster file is rejected, with an equivalent Podwire file that works unchanged."""

from __future__ import annotations

import pytest

from podwire.agents.flannel.network import Flannel
from podwire.cluster.spec.cluster_file import ClusterSpec, load_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
NO_BALANCER = "node.kubernetes.io/exclude-from-external-load-balancers"

KIND = """
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: class
networking: {podSubnet: 10.9.0.0/16, serviceSubnet: 10.8.0.0/16, kubeProxyMode: ipvs}
nodes:
- role: control-plane
  kubeadmConfigPatches:
  - |
    kind: InitConfiguration
    nodeRegistration:
      kubeletExtraArgs:
        node-labels: "ingress-ready=true"
  extraPortMappings: [{containerPort: 80, hostPort: 80}]
- role: worker
  labels: {tier: frontend}
- role: worker
"""

K3D = """
apiVersion: k3d.io/v1alpha5
kind: Simple
metadata: {name: class}
servers: 1
agents: 2
subnet: 172.28.0.0/16
ports: [{port: "8080:80", nodeFilters: [loadbalancer]}]
options:
  k3s:
    extraArgs:
    - {arg: --cluster-cidr=10.9.0.0/16}
    - {arg: --service-cidr=10.8.0.0/16, nodeFilters: ["server:*"]}
    - {arg: --flannel-backend=host-gw}
    - {arg: "--node-taint=only=me:NoExecute", nodeFilters: ["server:0"]}
    - {arg: --tls-san=me}
    nodeLabels:
    - {label: tier=frontend, nodeFilters: ["agent:0"]}
    - {label: room=a}
"""


def equivalent(text: str) -> tuple[str, ClusterSpec]:
    """Return the error message, and the cluster of the Podwire file that it contains."""
    with pytest.raises(UsageError) as caught:
        load_spec(text)
    said, _, ours = str(caught.value).partition("\n\n")
    return said + "\n" + ours, load_spec(ours)


def test_a_file_of_kind_becomes_the_same_nodes_and_subnets() -> None:
    said, spec = equivalent(KIND)
    assert said.startswith("this cluster file is for kind; here is the Podwire equivalent:")
    assert (spec.name, str(spec.network.pod_cidr), str(spec.service_cidr)) == (
        "class",
        "10.9.0.0/16",
        "10.8.0.0/16",
    )
    assert [(node.name, node.labels) for node in spec.nodes] == [
        ("class-control-plane", {CONTROL_PLANE: "", "ingress-ready": "true", NO_BALANCER: ""}),
        ("class-worker", {"tier": "frontend"}),
        ("class-worker2", {}),
    ]
    assert [node.taints for node in spec.nodes] == [
        ({"key": CONTROL_PLANE, "effect": "NoSchedule"},),
        (),
        (),
    ]
    assert "# networking.kubeProxyMode: ipvs is not emulated" in said
    assert [str(port) for port in spec.nodes[0].published] == ["127.0.0.1:80:80/tcp"]
    assert "kubeadmConfigPatches" not in said


def test_an_empty_file_of_kind_is_its_one_node_that_runs_pods() -> None:
    said, spec = equivalent("apiVersion: kind.x-k8s.io/v1alpha4\nkind: Cluster")
    assert [(node.name, node.taints) for node in spec.nodes] == [("kind-control-plane", ())]
    assert spec.network.pod_cidr == Prefix.parse("10.244.0.0/16")
    assert "#" not in said


def test_the_port_of_kinds_api_server_leads_to_its_first_control_plane() -> None:
    said, spec = equivalent(
        "{apiVersion: kind.x-k8s.io/v1alpha4, nodes: [{role: worker}, {role: control-plane}], "
        "networking: {apiServerAddress: 0.0.0.0, apiServerPort: 10000}}"
    )
    assert "apiServer" not in said
    worker, control_plane = spec.nodes
    assert control_plane.ip == spec.control_plane_ip != worker.ip
    assert [str(port) for port in control_plane.published] == ["0.0.0.0:10000:6443/tcp"]


def test_nftables_of_kind_stay_nftables() -> None:
    said, spec = equivalent(KIND.replace("ipvs", "nftables"))
    assert spec.proxy_mode == "nftables"
    assert "kubeProxyMode" not in said


def test_a_kind_cluster_without_the_default_cni_gets_calico() -> None:
    _, spec = equivalent(
        "{apiVersion: kind.x-k8s.io/v1alpha4, networking: {disableDefaultCNI: true}}"
    )
    assert spec.network.name == "calico"


def test_a_file_of_k3d_becomes_the_same_nodes_and_subnets() -> None:
    said, spec = equivalent(K3D)
    assert said.startswith("this cluster file is for k3d; here is the Podwire equivalent:")
    assert isinstance(spec.network, Flannel)
    assert (str(spec.network.pod_cidr), str(spec.service_cidr), spec.network.backend) == (
        "10.9.0.0/16",
        "10.8.0.0/16",
        "host-gw",
    )
    assert format_ip(spec.nodes[0].ip) == "172.28.0.201"
    assert [(node.name, node.labels) for node in spec.nodes] == [
        ("k3d-class-server-0", {CONTROL_PLANE: "true", "room": "a"}),
        ("k3d-class-agent-0", {"tier": "frontend", "room": "a"}),
        ("k3d-class-agent-1", {"room": "a"}),
    ]
    assert spec.nodes[0].taints == ({"key": "only", "value": "me", "effect": "NoExecute"},)
    assert "# options.k3s.extraArgs: --tls-san=me: no equivalent" in said


@pytest.mark.slow
def test_problems_in_a_converted_file_are_listed_in_its_comments() -> None:
    with pytest.raises(
        UsageError, match=r"# Fix this first: name: 'a.b' is not a valid cluster name"
    ):
        load_spec("{apiVersion: kind.x-k8s.io/v1alpha4, name: a.b}")
    with pytest.raises(
        UsageError,
        match="# Fix this first: nodes: at most 1000 are supported on one host, got 1001",
    ):
        load_spec("{apiVersion: k3d.io/v1alpha5, servers: 999999999}")


def test_a_taint_of_several_nodes_is_written_out_for_each() -> None:
    arguments = "{extraArgs: [{arg: '--node-taint=a=b:NoSchedule', nodeFilters: ['agent:*']}]}"
    said, spec = equivalent(f"{{apiVersion: k3d.io/v1, agents: 2, options: {{k3s: {arguments}}}}}")
    assert [len(node.taints) for node in spec.nodes] == [0, 1, 1]
    assert said.count("{key: a, value: b, effect: NoSchedule}") == 2


def test_the_filter_for_all_nodes_applies_and_other_options_are_named() -> None:
    options = "{k3s: {nodeLabels: [{label: a=b, nodeFilters: ['all:*']}]}, runtime: {ulimits: []}}"
    said, spec = equivalent(f"{{apiVersion: k3d.io/v1, agents: 1, options: {options}}}")
    assert [node.labels["a"] for node in spec.nodes] == ["b", "b"]
    assert "# options.runtime: no equivalent" in said


@pytest.mark.parametrize(
    "rest",
    [
        "nodes: 5",
        "nodes: [5, a]",
        "nodes: [{kubeadmConfigPatches: 5}]",
        "networking: [a]",
        "options: 3",
    ],
)
def test_a_malformed_file_of_another_tool_causes_no_crash(rest: str) -> None:
    with pytest.raises(UsageError, match="here is the Podwire equivalent"):
        load_spec(f"{{apiVersion: k3d.io/v1alpha5, {rest}}}")
    with pytest.raises(UsageError, match="is for kind, and is not valid"):
        load_spec(f"{{apiVersion: kind.x-k8s.io/v1alpha4, {rest}}}")
