"""The cluster file: defaults, overrides, and one clear line for everything wrong."""

from __future__ import annotations

from pathlib import Path

import pytest

from podwire.agents.calico.network import Calico
from podwire.agents.flannel.network import Flannel
from podwire.agents.networks import PRESETS, preset_text
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.machines import with_node
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.spec.short_errors import MAX_MESSAGE_LENGTH
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.etcd.core.access import EtcdAccess


def test_an_empty_file_is_three_flannel_nodes_of_the_tutorial() -> None:
    spec = load_spec(None)
    assert spec.name == "podwire"
    assert [(node.name, node.ip) for node in spec.nodes] == [
        ("node-0", parse_ip("172.17.4.201")),
        ("node-1", parse_ip("172.17.4.202")),
        ("node-2", parse_ip("172.17.4.203")),
    ]
    assert spec.network.pod_cidr == Prefix.parse("10.2.0.0/16")
    assert isinstance(spec.network, Flannel)
    assert spec.network.configuration == {
        "Network": "10.2.0.0/16",
        "SubnetLen": 24,
        "Backend": {"Type": "vxlan"},
    }


def test_nodes_can_be_named_and_addressed() -> None:
    spec = load_spec(
        """
        nodeNetwork: {cidr: 10.10.64.0/19, gateway: 10.10.64.1}
        nodes:
        - {name: kube-0, ip: 10.10.68.222}
        - {name: kube-1, ip: 10.10.95.205}
        """
    )
    assert [node.name for node in spec.nodes] == ["kube-0", "kube-1"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("nodes: 0", "nodes: a cluster needs at least 1 node"),
        ("nodes: 5000", "nodes: at most 1000 are supported on one host, got 5000"),
        ("controlTraffic: real", "controlTraffic: 'real' is not one of auto, emulated, host"),
        ("nodes: true", "nodes: expected a number or a list, found a boolean"),
        (
            "network: cilium",
            r"network: 'cilium' is not a known network \(flannel, calico, gossip, weave\)",
        ),
        ("network: {podCIDR: 10.2.0.0/30}", "podCIDR: 10.2.0.0/30 is too small"),
        ("network: {podCIDR: 10.2.0.0/24}\nnodes: 300", "has 3 subnets of /26, too few for 300"),
        ("network: {podCIDR: 10.2.0.1/16}", r"did you mean 10\.2\.0\.0/16"),
        ("network: {subnetLen: 17}", "at least four subnets"),
        (
            "network: {reservations: {172.17.4.201: 10.9.1.0/24}}",
            "network.reservations.172.17.4.201: 10.9.1.0/24 is not a /24 in 10.2.0.0/16",
        ),
        ("network: {reservations: {w1: 10.2.1.0/24}}", "reservations.w1: 'w1' is not an IPv4"),
        (
            "network: {reservations: {10.0.0.1: 10.2.1.0/24, 10.0.0.2: 10.2.1.0/24}}",
            "10.2.1.0/24 is also reserved for another node",
        ),
        ("network: {backend: wireguard}", "'wireguard' is not a supported flannel backend"),
        ("network: {podCIDR: 172.17.0.0/16}", "overlaps nodeNetwork.cidr"),
        ("nodez: 3", r"nodez: unknown field \(known: .*nodes"),
        ("nodes: [{name: a, adress: 1.2.3.4}]", r"nodes\[0\].adress: unknown field"),
        ("nodes: [etcd]", r"nodes\[0\].name: 'etcd' is the name of another process"),
        ("name: a\x07", "not YAML: line 1, column 8: unacceptable character #x0007"),
        ("etcd: {endpoints: 5}", "etcd.endpoints: expected a list of URLs, found 5"),
        ("etcd: {endpoints: [5]}", "etcd.endpoints: 5 is not an endpoint"),
        ("etcd: {endpoints: [e1]}", "etcd.endpoints: 'e1' is not an endpoint"),
        ("nodes: [a, a]", r"'a' is already the name of nodes\[0\]"),
        ("nodes: [{name: A}]", "'A' is not a valid node name"),
        ("nodes: [{ip: 172.17.4.1}]", "172.17.4.1 is already nodeNetwork.gateway"),
        ("nodes: [{kubelet: false}]", "at least 1 node with a kubelet"),
        ("era: 2018", "era: expected a string, found 2018; put it in quotes"),
        ("nodeNames: ip", "nodeNames: 'ip' is not one of hostname, address"),
        ("nodes: [{ip: 10.9.9.9}]", "is not in nodeNetwork"),
        ("nodes: [{ip: 172.17.4.9/33}]", r"nodes\[0\].ip: /33 is not a prefix length"),
        ("nodes: [{ip: 172.17.4.9/24, gateway: 172.17.5.1}]", "172.17.5.1 is not in 172.17.4.0/24"),
        (
            "nodes: [{labels: {a: 1}}]",
            r"nodes\[0\].labels.a: expected a string, found 1; put it in quotes",
        ),
        ("nodes: [{labels: [a]}]", r"nodes\[0\].labels: expected a mapping of strings to strings"),
        (
            "nodes: [a, {labels: {b: 'x y'}}]",
            r"nodes\[1\].labels.b: 'x y' is not a valid label value",
        ),
        ("nodes: [{labels: {b: -x}}]", "a valid label must be an empty string or consist of"),
        ("nodes: [{labels: {a/b/c: x}}]", r"labels.a/b/c: 'a/b/c' is not a valid label key"),
        ("nodes: [{labels: {A_b/c: x}}]", "prefix part a lowercase RFC 1123 subdomain must"),
        ("nodes: [{labels: {/c: x}}]", "prefix part must be non-empty"),
        (f"nodes: [{{labels: {{a: {'x' * 64}}}}}]", "must be no more than 63 characters"),
        ("nodes: [{taints: [{key: a b}]}]", r"taints\[0\].key: 'a b' is not a valid taint key"),
        ("nodes: [{taints: [{key: a, value: b c}]}]", r"\[0\].value: 'b c' is not a valid taint"),
        (
            "nodes: [{taints: [{key: a}, {key: a}]}]",
            r"taints\[1\]: duplicate taint 'a' with effect",
        ),
        ("nodes: [{taints: [{key: a, effect: Never}]}]", "'Never' is not one of NoSchedule"),
        ("nodes: [{taints: [{value: a}]}]", r"nodes\[0\].taints\[0\].key: a taint needs a key"),
        ("dockerBridge: 10.2.0.1/16", "network.podCIDR: 10.2.0.0/16 overlaps dockerBridge"),
        ("name: UP", "'UP' is not a valid cluster name"),
        ("kind: Pod", "kind: 'Pod' is not supported"),
        ("nodePortRange: 80-90", "must be a non-empty range within 1024-65535"),
        ("kubeProxy: {mode: ipvs}", "kubeProxy.mode: ipvs is not emulated"),
        ("kubeProxy: {mode: nft}", "'nft' is not one of iptables, nftables, ipvs"),
        ("{kubeProxy: {mode: nftables}, era: '2018'}", "kube-proxy of 2018 had no nftables"),
        ("nodePortRange: 3000²-32767", "is not a range"),
        ("nodes: [", "cluster file is not YAML: line 1, column 9: "),
        ("- a", "cluster file: expected a mapping, found a list"),
        ("name: a\n---\nname: b", "cluster file: 2 YAML documents, expected one"),
        (
            "{apiVersion: v1, kind: Pod, metadata: {name: a}}",
            "use 'kubectl apply -f' for Kubernetes objects",
        ),
    ],
)
def test_bad_input_is_one_line_that_names_the_field(text: str, message: str) -> None:
    with pytest.raises(UsageError, match=message) as caught:
        load_spec(text)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("text", "emulated"),
    [
        ("nodes: 5", False),
        ("nodes: 6", False),
        ("{nodes: 6, controlTraffic: emulated}", True),
        ("controlTraffic: host", False),
    ],
)
def test_control_traffic_starts_alike_at_every_size(text: str, emulated: bool) -> None:
    assert load_spec(text).emulates_control is emulated


def test_labels_kubernetes_allows_are_taken() -> None:
    spec = load_spec(
        """
        nodes:
        - labels: {node-role.kubernetes.io/master: , example.com/Disk_type: ssd.v2, a: ""}
          taints: [{key: a}, {key: a, effect: NoExecute}]
        """
    )
    assert spec.nodes[0].labels == {
        "node-role.kubernetes.io/master": "",
        "example.com/Disk_type": "ssd.v2",
        "a": "",
    }
    assert [taint["effect"] for taint in spec.nodes[0].taints] == ["NoSchedule", "NoExecute"]


def test_servers_can_run_on_machines_of_the_cluster() -> None:
    spec = load_spec(preset_text("coreos"))
    assert [spec.node_name(node) for node in spec.nodes[:2]] == ["172.17.4.101", "172.17.4.201"]
    assert (spec.control_plane_ip, spec.etcd_ip) == (spec.nodes[0].ip, spec.nodes[2].ip)
    assert [node.takes_pods for node in spec.nodes] == [False, True, False]


def test_the_command_line_wins_over_the_file() -> None:
    spec = load_spec("nodes: 2\nname: a", name="b", nodes=5, pod_cidr="10.9.0.0/16")
    assert (spec.name, len(spec.nodes), str(spec.network.pod_cidr)) == ("b", 5, "10.9.0.0/16")


def test_every_node_of_a_large_cluster_has_its_own_usable_loopback_address(tmp_path: Path) -> None:
    spec = load_spec("nodes: 800\nnetwork: {podCIDR: 10.64.0.0/12}")
    plan = make_plan(spec, Path("/tmp/podwire"), 77)
    hosts = [node.host for node in plan.nodes]
    assert len(set(hosts)) == 800
    assert hosts[:2] == ["127.77.1.1", "127.77.1.2"]
    assert not [host for host in hosts if host.endswith((".0", ".255"))]


def test_nodes_share_one_address_where_only_one_is_routable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PODWIRE_UNDERLAY", "shared")
    plan = make_plan(load_spec("nodes: 3"), Path("/tmp/podwire"), 77)
    places = [(plan.etcd_host, plan.etcd_port), (plan.api_host, plan.api_port)]
    for node in plan.nodes:
        places += [(node.host, p) for p in (node.vxlan_port, node.carrier_port, node.kubelet_port)]
    assert {host for host, _ in places} == {"127.0.0.1"}
    assert len(set(places)) == len(places)


def test_nodes_of_two_subnets_have_separate_gateways() -> None:
    spec = load_spec(
        """
        nodeNetwork: {cidr: 10.10.64.0/19, gateway: 10.10.64.1}
        dockerBridge: 172.17.0.1/16
        nodes:
        - {name: kube-0, ip: 10.10.68.222/20, labels: {role: ""}, taints: [{key: master}]}
        - {name: kube-1, ip: 10.10.95.205/20}
        """
    )
    assert [(str(node.network), format_ip(node.gateway)) for node in spec.nodes] == [
        ("10.10.64.0/20", "10.10.64.1"),
        ("10.10.80.0/20", "10.10.80.1"),
    ]
    assert spec.nodes[0].labels == {"role": ""}
    assert spec.nodes[0].taints == ({"key": "master", "effect": "NoSchedule"},)
    assert spec.docker_bridge is not None


@pytest.mark.parametrize("name", PRESETS)
def test_every_preset_is_a_valid_cluster_file(name: str) -> None:
    assert load_spec(preset_text(name)).network.name == {"coreos": "flannel"}.get(name, name)


def test_an_unknown_preset_names_the_known_ones() -> None:
    with pytest.raises(UsageError, match=r"'cilium' is not a preset \(flannel, coreos, calico\)"):
        preset_text("cilium")


def test_a_user_and_tls_files_require_an_external_etcd() -> None:
    text = "etcd: {endpoints: ['https://e:2379'], user: 'a:b', cacert: ca, cert: c, key: k}"
    assert load_spec(text).etcd_access == EtcdAccess("a", "b", "ca", "c", "k")
    flags = EtcdAccess("x", "y")
    assert load_spec(text, etcd_access=flags).etcd_access == flags
    for wrong, problem in (
        ("etcd: {user: 'a:b'}", "the built-in etcd has no authentication"),
        (
            "etcd: {endpoints: ['http://e:1'], cert: c}",
            "etcd.cert and etcd.key must be used together",
        ),
        ("etcd: {endpoints: ['http://e:1'], user: a}", "etcd.user: no password for 'a'"),
    ):
        with pytest.raises(UsageError, match=problem):
            load_spec(wrong)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("network: {type: calico, podCIDR: 192.168.0.0/28}", "/28 is too small; a pool must hold"),
        ("network: {type: calico, ipipMode: Sometimes}", "'Sometimes' is not one of Always"),
        ("network: {type: calico, ipipMode: Always, vxlanMode: Always}", "not both"),
        ("network: {type: calico, asNumber: 0}", "asNumber: must be between 1 and .*, got 0"),
        ("network: {type: calico, natOutgoing: 1}", "expected true or false"),
        (
            "network: {type: calico, bfd: {interval: 1s}}",
            "bfd.interval: must be between 10ms and .*, got '1s'",
        ),
        ("network: {type: calico, bfd: {interval: 5ms}}", "must be between 10ms and 60000ms"),
        (
            "network: {type: calico, bfd: {multiplier: 0}}",
            "bfd.multiplier: must be between 1 and .*, got 0",
        ),
        ("network: {type: calico, bfd: {hops: 3}}", "network.bfd.hops: unknown field"),
        ("network: {type: calico, bmp: here}", "HOST:PORT of a BMP collector, got 'here'"),
        ("network: {type: calico, mrtMessages: 1}", "expected true or false"),
        ("network: {type: calico, birdDialect: 3}", "birdDialect: must be between 1 and .*, got 3"),
        ("network: {type: calico, backend: vxlan}", "network.backend: unknown field"),
        ("network: {type: calico, podCIDR: 192.168.0.0/25}\nnodes: 3", "2 blocks of /26, too few"),
    ],
)
def test_an_invalid_calico_network_gives_one_line(text: str, message: str) -> None:
    with pytest.raises(UsageError, match=message) as caught:
        load_spec(text)
    assert "\n" not in str(caught.value)


def test_a_calico_network_has_the_pool_calico_node_makes() -> None:
    spec = load_spec("network: calico")
    assert str(spec.network.pod_cidr) == "192.168.0.0/16"
    assert isinstance(spec.network, Calico)
    assert (spec.network.ipip_mode, spec.network.block_size) == ("Always", 26)


def test_calico_monitoring_options_are_read_from_the_file() -> None:
    calico = load_spec("network: calico").network
    assert isinstance(calico, Calico)
    assert (calico.bfd, calico.bmp, calico.mrt_messages) == (None, None, False)
    assert calico.bird_dialect == 1
    text = 'network: {type: calico, bfd: {interval: 50ms}, bmp: "10.0.0.1:5", mrtMessages: true}'
    calico = load_spec(text).network
    assert isinstance(calico, Calico)
    assert calico.bfd == (0.05, 3, False)
    assert calico.bmp == ("10.0.0.1", 5)
    assert calico.mrt_messages


@pytest.mark.parametrize(
    ("names", "added"),
    [("node-0 node-1", "node-2"), ("kube-0 kube-1", "kube-2"), ("c1 w1", "node-2"), ("a-9", "a-1")],
)
def test_a_node_that_joins_is_named_like_the_others(names: str, added: str) -> None:
    nodes = "".join(f"\n- name: {name}" for name in names.split())
    spec = with_node(load_spec(f"nodes:{nodes}\n"), "", "")
    assert spec.nodes[-1].name == added


def test_a_file_over_a_limit_is_not_called_invalid_yaml() -> None:
    with pytest.raises(UsageError, match=r"^cluster file: line 1, column 207: nested too deeply"):
        load_spec(f"nodes: {'[' * 300}{']' * 300}")


@pytest.mark.parametrize(
    ("template", "repeated", "message"),
    [
        ("era: %s", "x", r"^era: 'x{29}\.\.\.x{29}' is not one of"),
        ("era: %s", "it's ", r"^era: .{63} is not one of"),
        ("name: %s", "x", "is not a valid cluster name"),
        ("? %s\n: 1", "x", r"^x+\.\.\.x+: unknown field"),
        ("etcd: {endpoints: [[%s]]}", "1, ", "is not an endpoint"),
        ("name: !%s a", "x", "is not YAML"),
    ],
)
def test_errors_shorten_long_values(template: str, repeated: str, message: str) -> None:
    with pytest.raises(UsageError, match=message) as caught:
        load_spec(template % (repeated * 3000))
    assert len(str(caught.value)) <= MAX_MESSAGE_LENGTH
