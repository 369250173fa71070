"""Settings that kube-proxy, MetalLB and the pod networks obey, and daemons that do not run.

Each case breaks a healthy cluster, expects a cause that names the setting, and runs the remedy as
printed.  The cases of one cluster follow each other, so each remedy must restore it.
"""

from __future__ import annotations

import asyncio
import json
import shlex
from itertools import groupby
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

import podwire
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Cluster

# Virtual time in which daemons restart and follow a change.
SETTLE_S = 12
LB = "http://{lb}/"
EXCLUDED = "node.kubernetes.io/exclude-from-external-load-balancers"
FLANNEL = "kubectl -n kube-flannel"
ETCD = "export ETCDCTL_ENDPOINTS=http://{etcd}:2379"
LEASE = ETCD + "; key=$(etcdctl get --prefix --keys-only /coreos.com/ | grep -F {subnet})"


class Case(NamedTuple):
    """A script for a node, and what it does to a connection; without a ``target``, none fails."""

    script: str
    kind: str
    facts: tuple[str, ...]
    target: str = "http://web/"
    source: str = "client"
    node: str = "node-0"
    # What the remedy leaves behind.
    cleanup: str = "true"


def patch(target: str, **spec: Any) -> str:
    return f"kubectl patch {target} --type=merge -p {shlex.quote(json.dumps({'spec': spec}))}"


def apply(obj: dict[str, Any]) -> str:
    return f"echo {shlex.quote(json.dumps(obj))} | kubectl apply -f -"


def metallb(kind: str, **spec: Any) -> dict[str, Any]:
    version = "v1beta2" if kind == "BGPPeer" else "v1beta1"
    metadata = {"name": "own", "namespace": "metallb-system"}
    return {"apiVersion": f"metallb.io/{version}", "kind": kind, "metadata": metadata, "spec": spec}


def own(kind: str, **spec: Any) -> str:
    return patch(f"-n metallb-system {kind}.metallb.io/own", **spec)


def policy(name: str, *ingress: Any) -> dict[str, Any]:
    spec = {"podSelector": {"matchLabels": {"app": "web"}}, "ingress": [*ingress]}
    head = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    return {**head, "metadata": {"name": name}, "spec": spec}


def edit_config(namespace: str, name: str, expression: str) -> str:
    get = f"kubectl -n {namespace} get configmap {name} -o json"
    return f"{get} | sed {shlex.quote(expression)} | kubectl replace -f -"


def proxy_config(*expressions: str) -> str:
    edits = (edit_config("kube-system", "kube-proxy", each) for each in expressions)
    return f"{'; '.join(edits)}; kubectl -n kube-system delete pods -l k8s-app=kube-proxy"


def flannel_config(expression: str, node: str = "") -> str:
    where = f"--field-selector spec.nodeName={node}" if node else ""
    restart = f"{FLANNEL} delete $({FLANNEL} get pods {where} -o name)"
    return f"{edit_config('kube-flannel', 'kube-flannel-cfg', expression)}; {restart}"


def flannel_flag(*flags: str) -> str:
    path = "/spec/template/spec/containers/0/args/-"
    change = [{"op": "add", "path": path, "value": each} for each in flags]
    return f"{FLANNEL} patch daemonset kube-flannel-ds --type=json -p '{json.dumps(change)}'"


FROM_CLIENT = {"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}
NOWHERE = [{"matchLabels": {"rack": "none"}}]
OF_SERVICES = [
    Case(
        "kubectl label service web service.kubernetes.io/service-proxy-name=other",
        "no-service-rule",
        ("Service web got the label", "service-proxy-name=other"),
    ),
    Case(
        patch("service/web", internalTrafficPolicy="Local"),
        "traffic-policy",
        ("internalTrafficPolicy Local", "node-0 has none", "they are on node-1"),
    ),
    Case(
        patch("service/lb", loadBalancerSourceRanges=["192.0.2.0/24"]),
        "source-ranges",
        ('got spec.loadBalancerSourceRanges: ["192.0.2.0/24"]', "excludes the client"),
        LB,
    ),
]
OF_SYSTEM_PODS = [
    Case(
        proxy_config("s/min: null/min: 1/", "s/maxPerCore: null/maxPerCore: 1/"),
        "conntrack-full",
        ("conntrack.maxPerCore: 1",),
        cleanup=proxy_config("s/min: 1/min: null/"),
    ),
    Case(
        proxy_config("s,nodePortAddresses: null,nodePortAddresses: [192.0.2.0/24],"),
        "no-service-rule",
        ("ConfigMap kube-system/kube-proxy", 'nodePortAddresses: ["192.0.2.0/24"]'),
        "http://{node}:30080/",
    ),
    Case(
        patch("service/lb", externalTrafficPolicy="Local")
        + "; "
        + proxy_config("s,clusterCIDR: [0-9./]*,clusterCIDR: 192.0.2.0/24,"),
        "no-service-rule",
        ('clusterCIDR: "192.0.2.0/24"',),
        LB,
        cleanup=patch("service/lb", externalTrafficPolicy="Cluster"),
    ),
    Case(
        f"{apply(policy('p', FROM_CLIENT))}; " + proxy_config("s/All: false/All: true/"),
        "policy-masquerade",
        ("iptables.masqueradeAll: true",),
        cleanup="kubectl delete networkpolicy p",
    ),
    Case(
        proxy_config("s/tcpBeLiberal: false/tcpBeLiberal: true/", "s/min: null/min: -1/"),
        "daemon-no-pod",
        ("kube-proxy on node-0 and node-1", "has conntrack.min: -1 ("),
        "",
        cleanup="kubectl -n kube-system get configmap kube-proxy -o yaml | grep 'Liberal: true'",
    ),
    Case(
        patch("-n kube-system ds/kube-proxy", template={"spec": {"nodeSelector": {"a": "b"}}}),
        "daemon-no-pod",
        ("DaemonSet kube-system/kube-proxy", 'nodeSelector: {"a": "b"}'),
        "",
    ),
    Case("kubectl -n kube-system delete ds/kube-proxy", "daemon-no-pod", ("was deleted",), ""),
    Case(
        f"systemctl stop kube-proxy; {apply(service('new', 'web'))}",
        "daemon-stopped",
        ("node-0's kube-proxy is stopped",),
        "http://new/",
    ),
    Case(flannel_flag("--iface=eth7"), "daemon-no-pod", ("has --iface=eth7 (",), ""),
    Case(
        patch("-n kube-flannel ds/kube-flannel-ds", minReadySeconds=5 * SETTLE_S)
        + "; sleep 60; "
        + flannel_flag("--iface=eth0", "--public-ip=192.0.2.9"),
        "wrong-public-ip",
        ("--public-ip=192.0.2.9",),
        "http://{pod}/",
        cleanup=patch("-n kube-flannel ds/kube-flannel-ds", minReadySeconds=0),
    ),
    Case(
        flannel_config(r's/\\"vxlan\\"/&, \\"Port\\": 4790/', "node-1"),
        "tunnel-mismatch",
        ("Backend.Port", "4790 on node-1", "8472 on node-0"),
        "http://{pod}/",
    ),
]
OF_LEASES = [
    Case(
        f'{LEASE}; etcdctl put $key "$(etcdctl get --print-value-only $key | sed s/vxlan/udp/)"',
        "tunnel-mismatch",
        ("of node-1 in etcd", '"BackendType":"udp"'),
        "http://{pod}/",
    ),
    Case(
        ETCD + "; etcdctl put /coreos.com/network/subnets/{pod}-32 "
        """'{"PublicIP":"172.17.4.99","BackendType":"vxlan","""
        """"BackendData":{"VtepMAC":"02:00:00:00:00:01"}}'""",
        "wrong-tunnel-end",
        ("-32 in etcd", "172.17.4.99"),
        "http://{pod}/",
    ),
    Case(
        ETCD + "; key=/coreos.com/network/config; etcdctl put $key "
        """"$(etcdctl get --print-value-only $key | sed 's/"vxlan"/&,"VNI":7/')"; """
        "systemctl restart flanneld",
        "tunnel-mismatch",
        ("Backend.VNI", "7 on node-1", "1 on node-0"),
        "http://{pod}/",
        node="node-1",
    ),
]


def unannounced(script: str, *facts: str, kind: str = "not-announced") -> Case:
    return Case(script, kind, facts, LB, "client-0")


IN_LAYER_2 = [
    unannounced(f"kubectl label nodes --all {EXCLUDED}=", f"node-1 got the label {EXCLUDED}"),
    unannounced(own("l2advertisement", interfaces=["ens18"]), 'spec.interfaces: ["ens18"]'),
    unannounced(own("l2advertisement", ipAddressPools=["x"]), 'spec.ipAddressPools: ["x"]'),
    unannounced("kubectl -n metallb-system delete l2advertisement own", "own was deleted"),
    unannounced(
        own("ipaddresspool", serviceAllocation={"namespaces": ["shop"]}),
        "No machine or Service has the address",
        'spec.serviceAllocation: {"namespaces": ["shop"]}',
        kind="load-balancer-fallback",
    ),
    Case(
        own("ipaddresspool", addresses=["192.0.2.1/32"]),
        "layer-2-behind-router",
        ("outside its subnet", "spec.addresses: [192.0.2.1/32]"),
        "",
    ),
]
BY_BGP = [
    unannounced(own("bgpadvertisement", nodeSelectors=NOWHERE), "spec.nodeSelectors", "none"),
    unannounced(
        own("bgpadvertisement", communities=["65535:65282"]), "65535:65282", kind="route-missing"
    ),
    unannounced("systemctl stop speaker", "node-0's speaker", kind="daemon-stopped"),
    unannounced(own("bgppeer", peerASN=64999), "peerASN 64999", kind="session-down"),
    unannounced(own("bgppeer", peerPort=1790), "peerPort: 1790", kind="session-down"),
    unannounced(own("bgppeer", peerAddress="172.20.0.77"), "172.20.0.77", kind="session-down"),
    Case(
        "systemctl stop kube-proxy; kubectl delete service lb; sleep 1; "
        + apply(service("lb", "web", type="LoadBalancer", ports=[{"port": 81, "targetPort": 80}])),
        "daemon-stopped",
        ("node-0's kube-proxy is stopped",),
        "http://{lb}:81/",
        "client-0",
    ),
]


def stopped_policies(daemon: str) -> Case:
    script = f"{apply(policy('deny'))}; sleep 3; systemctl stop {daemon}; "
    script += apply(policy("allow", FROM_CLIENT))
    cleanup = "kubectl delete networkpolicy deny allow"
    return Case(
        script, "daemon-stopped", (f"node-1's {daemon} is",), node="node-1", cleanup=cleanup
    )


def stopped_for_new_pod(daemon: str) -> Case:
    script = f"{apply(policy('allow', FROM_CLIENT))}; sleep 3; systemctl stop {daemon}; "
    script += apply(
        pod("late", "node-0", image="nicolaka/netshoot", app="client", command=["sleep", "1d"])
    )
    facts = (f"node-1's {daemon} is",)
    cleanup = "kubectl delete networkpolicy allow"
    return Case(script, "daemon-stopped", facts, source="late", node="node-1", cleanup=cleanup)


TOR = {"myASN": 64500, "peerASN": 65000, "peerAddress": "172.20.0.1"}
ON_NODE_0 = [{"matchLabels": {"kubernetes.io/hostname": "node-0"}}]
CLUSTERS: dict[str, tuple[dict[str, Any], list[dict[str, Any]], list[Case]]] = {
    "system-pods": (
        {"systemPods": True, "network": {"type": "flannel", "networkPolicies": True}},
        [],
        OF_SYSTEM_PODS,
    ),
    "racks": (
        {"systemPods": True, "racks": 2, "spines": 1},
        [],
        [
            Case(
                flannel_config("s/vxlan/host-gw/", "node-1"),
                "no-tunnel-across-router",
                ('Backend.Type: "host-gw"',),
                "http://{pod}/",
            ),
        ],
    ),
    "layer-2": (
        {"clients": 1},
        [metallb("IPAddressPool", addresses=["172.17.5.240/32"]), metallb("L2Advertisement")],
        [*OF_SERVICES, *OF_LEASES, *IN_LAYER_2],
    ),
    "bgp": (
        {"racks": 2, "spines": 1, "clients": 1, "loadBalancerMode": "l2"},
        [
            metallb("IPAddressPool", addresses=["192.0.2.1/32"]),
            metallb("BGPAdvertisement"),
            metallb("BGPPeer", **TOR, nodeSelectors=ON_NODE_0),
        ],
        BY_BGP,
    ),
    "gossip": (
        {"network": "gossip", "kubeProxy": {"mode": "nftables"}, "ipFamily": "dual"},
        [],
        [
            *OF_SERVICES,
            Case("true", "service-family", ("Service lb is IPv4 only",), "http://[{node6}]:30080/"),
            Case(
                "serf leave", "session-down", ("node-1 has left",), "http://{pod}/", node="node-1"
            ),
        ],
    ),
    "weave": (
        {"network": "weave", "systemPods": True},
        [],
        [
            stopped_policies("weave-npc"),
            stopped_for_new_pod("weave-npc"),
            Case("iptables -F WEAVE-NPC", "rules-mismatch", ("WEAVE-NPC",), node="node-1"),
            Case("weave hide", "address-mismatch", ("weave hide",), "http://{pod}/", "node-0"),
        ],
    ),
    "felix": (
        {"network": "calico"},
        [],
        [stopped_policies("felix"), stopped_for_new_pod("felix")],
    ),
}


async def filled_in(cluster: Cluster, text: str) -> str:
    """Replace the placeholders for addresses."""
    (balancer, *_) = (await cluster.get("service/lb"))["status"]["loadBalancer"]["ingress"]
    ips = [each["address"] for each in (await cluster.get("node/node-1"))["status"]["addresses"]]
    server = (await cluster.get("pod/w1"))["status"]["podIP"]
    values = {
        "lb": balancer["ip"],
        "node": ips[0],
        "node6": next((each for each in ips if ":" in each), ""),
        "pod": server,
        "etcd": (await cluster._machines.status())["etcd"]["ip"],
        "subnet": server.rpartition(".")[0] + ".",
    }
    for name, value in values.items():
        text = text.replace(f"{{{name}}}", value)
    return text


async def paste(cluster: Cluster, remedy: str) -> None:
    """Run the commands of a remedy."""
    words = shlex.split(remedy.partition(": ")[2])
    for is_separator, group in groupby(words, lambda word: word == "&&"):
        command = [*group]
        if not is_separator:
            node, argv = (
                (command[2], command[4:]) if command[0] == "podwire" else ("node-0", command)
            )
            await sh(cluster, node, shlex.join(argv))


async def check(cluster: Cluster, case: Case) -> None:
    target = await filled_in(cluster, case.target)
    await sh(cluster, case.node, await filled_in(cluster, case.script))
    await asyncio.sleep(SETTLE_S)
    if case.source == "client-0":
        await sh(cluster, case.source, "ip neigh flush dev eth0")
    if target:
        trace = await cluster._machines.trace(
            cluster._api.client, "default", case.source, target, False, False, 0
        )
        assert not trace.delivered, case.script
        found = trace.finding
    else:
        (found,) = await cluster.diagnose()
    assert found is not None, case.script
    assert found.kind == case.kind, found.cause
    assert [each for each in case.facts if each not in found.cause] == [], found
    await paste(cluster, found.remedy)
    await asyncio.sleep(SETTLE_S)
    if target:
        done = await cluster.exec(case.source, "curl", "-fsS", "-m", "5", target)
        assert done.exit_code == 0, (found, done.stderr)
    await sh(cluster, "node-0", case.cleanup)
    if not target:
        assert await cluster.diagnose() == [], found


@pytest.mark.thorough("system-pods", "layer-2", "bgp", "weave", "felix")
@pytest.mark.slow
@pytest.mark.parametrize("name", CLUSTERS)
def test_causes_name_the_setting_and_remedies_undo_it(tmp_path: Path, name: str) -> None:
    fields, objects, cases = CLUSTERS[name]
    file = tmp_path / "cluster.yaml"
    head = {"apiVersion": "podwire.dev/v1alpha1", "kind": "Cluster", "nodes": 2}
    file.write_text(json.dumps({**head, **fields}))
    balancer = service("lb", "web", type="LoadBalancer", ports=[{"port": 80, "nodePort": 30080}])

    async def main() -> None:
        async with podwire.Cluster(file, time="virtual") as cluster:
            await cluster.apply([*objects, balancer])
            await set_scene(cluster)
            for case in cases:
                await check(cluster, case)

    podwire.run(main, time="virtual")


@pytest.mark.parametrize(
    ("network", "edit", "field"),
    [
        ("flannel", ("kube-system", "kube-proxy", "s/min: null/min: 9/"), "conntrack.min is 9 in"),
        (
            "flannel",
            ("kube-flannel", "kube-flannel-cfg", "s/vxlan/host-gw/"),
            'Backend.Type is "host-gw" in net-conf.json of',
        ),
        ("calico", ("kube-system", "calico-config", 's/"0"/"1400"/'), 'veth_mtu is "1400" in'),
    ],
)
def test_a_change_that_a_pod_has_not_read_is_a_note(
    network: str, edit: tuple[str, str, str], field: str
) -> None:
    async def main() -> None:
        async with podwire.Cluster(
            time="virtual", nodes=2, network=network, system_pods=True, dns=False
        ) as cluster:
            await sh(cluster, "node-0", edit_config(*edit))
            (note,) = await cluster.diagnose(notes=True)
            assert note.is_note
            assert note.cause.startswith(field)
            assert f"ConfigMap {edit[0]}/{edit[1]}, but was" in note.cause
            assert note.cause.endswith(note.remedy)
            await paste(cluster, note.remedy)
            await asyncio.sleep(SETTLE_S)
            assert await cluster.diagnose(notes=True) == []

    podwire.run(main, time="virtual")


@pytest.mark.podwire(time="virtual", nodes=2, system_pods=True, dns=False)
async def test_nodes_return_to_the_port_that_no_firewall_drops(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await sh(cluster, "node-0", "iptables -A INPUT -p udp --dport 4790 -j DROP")
    await sh(cluster, "node-0", flannel_config(r's/\\"vxlan\\"/&, \\"Port\\": 4790/', "node-1"))
    await asyncio.sleep(SETTLE_S)
    (finding,) = (each for each in await cluster.diagnose() if each.kind == "tunnel-mismatch")
    await paste(cluster, finding.remedy)
    await sh(cluster, "node-0", f"{FLANNEL} rollout status daemonset/kube-flannel-ds")
    await asyncio.sleep(SETTLE_S)
    assert await cluster.diagnose() == []


@pytest.mark.podwire(time="virtual", nodes=1, network="gossip", ip_family="dual", dns=False)
async def test_a_daemon_that_cannot_restart_spares_its_node(podwire_cluster: Cluster) -> None:
    cluster, sysctl = podwire_cluster, "sysctl -w net.ipv6.conf.gossip-v6.disable_ipv6"
    await sh(cluster, "node-0", f"{sysctl}=1; systemctl restart gossip; sleep 1")
    assert "gossip failed, and restarts" in await sh(cluster, "node-0", "journalctl -u gossip")
    await sh(cluster, "node-0", f"{sysctl}=0; sleep {SETTLE_S}")
    assert await cluster.diagnose() == []
