"""MetalLB's speaker: its failure detection, and its pods."""

from __future__ import annotations

import asyncio
import hashlib
import json
import re
from typing import Any

import pytest

import podwire
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.announcements import announced_condition, announcing_node
from podwire.emulator.kube.client.resource import CONFIGMAPS, DAEMONSETS, NODES, PODS, Resource
from podwire.emulator.kube.metallb.advertising import EXCLUDED

ADDRESS = "172.17.7.129"
FIRST, SECOND, THIRD = sorted(
    ("node-0", "node-1", "node-2"),
    key=lambda name: hashlib.sha256(f"{name}#{ADDRESS}".encode()).digest(),
)
WEB = """\
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: NODE, containers: [{name: web, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
"""
DEFINITION = """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: PLURAL.metallb.io}
spec:
  group: metallb.io
  scope: Namespaced
  names: {kind: KIND, plural: PLURAL}
  versions:
  - name: v1beta1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
INSTALLATION = """\
apiVersion: v1
kind: Namespace
metadata: {name: lb}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: metallb, namespace: lb}
rules:
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [pods], verbs: [get]}
- {apiGroups: [metallb.io], resources: ["*"], verbs: ["*"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: metallb, namespace: lb}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: metallb}
subjects: [{kind: ServiceAccount, name: default, namespace: lb}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: controller, namespace: lb}
spec:
  selector: {matchLabels: {app: controller}}
  template:
    metadata: {labels: {app: controller}}
    spec:
      containers:
      - name: main
        image: quay.io/metallb/controller:v0.15.2
        args: [--ml-secret-name=members]
        env: [{name: METALLB_BGP_TYPE, value: MODE}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: speaker, namespace: lb}
spec:
  selector: {matchLabels: {app: speaker}}
  template:
    metadata: {labels: {app: speaker}}
    spec:
      hostNetwork: true
      nodeSelector: {speaks: "yes"}
      volumes: [{name: key, secret: {secretName: members}}]
      containers:
      - name: main
        image: quay.io/metallb/speaker:v0.15.2
        args: [--ml-labels=app=speaker, --ml-secret-key-path=/key, --ignore-exclude-lb=IGNORES]
        volumeMounts: [{name: key, mountPath: /key}]
        env:
        - {name: METALLB_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: METALLB_ML_BIND_ADDR, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
"""


def peer(asn: int, node: str) -> dict[str, Any]:
    selectors = [{"matchLabels": {"kubernetes.io/hostname": node}}]
    return {
        "apiVersion": "metallb.io/v1beta2",
        "kind": "BGPPeer",
        "metadata": {"name": f"as-{asn}", "namespace": "metallb-system"},
        "spec": {
            "myASN": asn,
            "peerASN": 9,
            "peerAddress": "192.0.2.1",
            "nodeSelectors": selectors,
        },
    }


async def until_answered_by(cluster: podwire.Cluster, *nodes: str, timeout_s: float = 60) -> None:
    """Wait until exactly these nodes reply to the client's ARP request."""
    machines = (await cluster.topology()).by_name
    macs = {machines[name].nic.mac.hex(":") for name in nodes}

    async def are_answering() -> bool:
        reply = await cluster.exec("client-0", "arping", "-b", "-w", "1", ADDRESS)
        return {x.partition("]")[0].lower() for x in reply.stdout.split("[")[1:]} == macs

    await cluster.until(are_answering, timeout=timeout_s)


async def until_message(cluster: podwire.Cluster, text: str) -> None:
    async def has_text() -> bool:
        return text in announced_condition(await cluster.get("service/web")).get("message", "")

    await cluster.until(has_text, timeout=60)


async def install(cluster: podwire.Cluster, kind: str, mode: str = "native") -> Resource:
    plural = f"{kind.lower()}es"
    await cluster.apply(DEFINITION.replace("PLURAL", plural).replace("KIND", kind))
    await cluster.apply(INSTALLATION.replace("MODE", mode).replace("IGNORES", "false"))
    return Resource("metallb.io", "v1beta1", plural, kind, True)


async def label(cluster: podwire.Cluster, node: str, labels: dict[str, str | None]) -> None:
    await cluster._api.client.patch(NODES, "", node, {"metadata": {"labels": labels}})


async def until_statuses(cluster: podwire.Cluster, resource: Resource, *nodes: str) -> list[Any]:
    found: list[Any] = []

    async def name_the_nodes() -> bool:
        found[:] = (await cluster._api.client.list(resource)).items
        return sorted(each.get("status", {}).get("node", "") for each in found) == sorted(nodes)

    await cluster.until(name_the_nodes, timeout=60)
    return found


async def check_that_speakers_become_quiet(cluster: podwire.Cluster) -> None:
    await asyncio.sleep(60)
    async with cluster.capture(SECOND) as packets:
        for _ in range(12):
            await asyncio.sleep(4)
            # Only the other nodes: the idle connection to etcd does not confirm its neighbor.
            table = (await cluster.exec(SECOND, "ip", "neigh")).stdout
            states = re.findall(r"^172\.17\.4\.20\d .* (\w+) *$", table, re.MULTILINE)
            assert len(states) == 2
            assert "DELAY" not in states
    # A ping and an ack with each of two peers, every 2.4 s.
    assert sum("61946" in str(each) for each in packets) == pytest.approx(4 * 48 / 2.4, abs=2)


@pytest.mark.slow
def test_memberlist_moves_an_address_and_runs_only_while_one_is_announced() -> None:
    async def is_listening(cluster: podwire.Cluster) -> bool:
        return ":61946" in (await cluster.exec(THIRD, "ss", "-lnu")).stdout

    async def scenario() -> None:
        async with podwire.Cluster(nodes=3, clients=1, dns=False, time="virtual") as cluster:
            assert not await is_listening(cluster)
            assert not [x for x in asyncio.all_tasks() if x.get_name().startswith("speaker.")]
            assert "metallb" not in str((await cluster._api.client.list(CONFIGMAPS)).items)
            await cluster.apply(WEB.replace("NODE", THIRD))
            await until_answered_by(cluster, FIRST)
            assert await is_listening(cluster)
            await check_that_speakers_become_quiet(cluster)

            async with cluster.poweroff(FIRST):
                await until_answered_by(cluster, SECOND, timeout_s=10)
                assert announcing_node(await cluster.get("service/web")) == SECOND
            await until_answered_by(cluster, FIRST)

            for protocol in ("tcp", "udp"):
                for chain in ("INPUT", "OUTPUT"):
                    rule = (chain, "-p", protocol, "--dport", "61946", "-j", "DROP")
                    await cluster.exec(FIRST, "iptables", "-I", *rule)
            await until_message(cluster, f"also announced from {FIRST}")
            await until_answered_by(cluster, FIRST, SECOND)
            report = str(await cluster.diagnose())
            assert "cannot reach each other" in report
            assert "port 61946" in report
            for chain in ("INPUT", "OUTPUT") * 2:
                await cluster.exec(FIRST, "iptables", "-D", chain, "1")
            await until_answered_by(cluster, FIRST)
            await until_message(cluster, f'node "{FIRST}"')
            assert [name for _, name in (await cluster.topology()).floating] == [FIRST]

            async with cluster.crash("controlplane"), cluster.poweroff(FIRST):
                await until_answered_by(cluster, SECOND, timeout_s=12)

            await cluster.delete("service/web")

            async def has_stopped() -> bool:
                return not await is_listening(cluster)

            await cluster.until(has_stopped, timeout=60)

    podwire.run(scenario, time="virtual")


def allow_list(port: int) -> str:
    """Return a script that admits only control traffic, and one port between nodes."""
    return f"""
        iptables -N NODES
        iptables -A NODES -m conntrack --ctstate ESTABLISHED -p tcp -j ACCEPT
        iptables -A NODES -p tcp --dport {port} -j ACCEPT
        iptables -A NODES -p udp --dport {port} -j ACCEPT
        iptables -A NODES -p tcp -m multiport --dports 2379,6443 -j ACCEPT
        iptables -A NODES -j REJECT
        iptables -A INPUT -i eth0 -j NODES
        iptables -A OUTPUT -o eth0 -j NODES
    """


@pytest.mark.slow
@pytest.mark.parametrize(("network", "usual_port"), [("flannel", 7946), ("gossip", 7947)])
@pytest.mark.thorough("gossip-7947")
def test_a_firewall_may_admit_the_built_in_speakers_by_either_port(
    network: str, usual_port: int
) -> None:
    async def scenario() -> None:
        options = {"nodes": 3, "clients": 1, "dns": False, "network": network}
        async with podwire.Cluster(**options, time="virtual") as cluster:
            for node, port in ((FIRST, usual_port), (SECOND, usual_port), (THIRD, 61946)):
                assert (await cluster.exec(node, "sh", "-ec", allow_list(port))).exit_code == 0
            await cluster.apply(WEB.replace("NODE", THIRD))
            await until_answered_by(cluster, FIRST)
            await asyncio.sleep(20)  # speakers that cannot join would have given up
            await until_answered_by(cluster, FIRST, timeout_s=3)
            assert not await listeners(cluster, FIRST, usual_port)
            async with cluster.poweroff(FIRST):
                await until_answered_by(cluster, SECOND, timeout_s=12)

    podwire.run(scenario, time="virtual")


async def listeners(cluster: podwire.Cluster, node: str, port: int) -> list[str]:
    """Return the protocol and the address of each socket that listens on a port."""
    rows = map(str.split, (await cluster.exec(node, "ss", "-lntu")).stdout.splitlines())
    return sorted(f"{row[0]} {row[4]}" for row in rows if row[4].endswith(f":{port}"))


async def until_listeners(cluster: podwire.Cluster, node: str, port: int, count: int) -> None:
    async def are_there() -> bool:
        return len(await listeners(cluster, node, port)) == count

    await cluster.until(are_there, timeout=60)


@pytest.mark.slow
def test_the_built_in_speaker_leaves_every_port_to_programs() -> None:
    def agent(port: int, flags: str) -> dict[str, Any]:
        container = {"name": "c", "image": "nicolaka/netshoot", "command": ["nc", flags, f"{port}"]}
        spec = {"nodeName": FIRST, "hostNetwork": True, "containers": [container]}
        spec |= {"restartPolicy": "Never", "terminationGracePeriodSeconds": 0}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "agent"}, "spec": spec}

    async def scenario() -> None:
        async with podwire.Cluster(nodes=3, clients=1, dns=False, time="virtual") as cluster:
            await cluster.apply(WEB.replace("NODE", THIRD))
            for port, owner in ((7946, FIRST), (61946, SECOND)):
                for flags in ("-lk", "-lu"):
                    await until_answered_by(cluster, FIRST)
                    await until_listeners(cluster, FIRST, 61946, 2)
                    await cluster.apply(agent(port, flags))
                    await cluster.wait("pod/agent")
                    await until_answered_by(cluster, owner)
                    assert len(await listeners(cluster, FIRST, port)) == 1
                    await cluster.delete("pod/agent")
                    await cluster.wait("pod/agent", "delete")

            await install(cluster, "ServiceL2Status")
            await label(cluster, FIRST, {"speaks": "yes"})
            await until_listeners(cluster, FIRST, 7946, 2)
            assert not await listeners(cluster, FIRST, 61946)
            assert (await cluster.exec(FIRST, "nc", "-l", "7946")).exit_code == 1
            await cluster.delete("namespace/lb")
            await until_listeners(cluster, FIRST, 61946, 2)
            assert not await listeners(cluster, FIRST, 7946)

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_a_terminated_speaker_leaves_memberlist_and_a_killed_one_fails() -> None:
    async def departures(cluster: podwire.Cluster) -> int:
        journal = await cluster.exec(SECOND, "journalctl", "-u", "speaker")
        return journal.stdout.count(f"NodeLeave {FIRST}")

    async def departs_within_2_s(cluster: podwire.Cluster, before: int) -> bool:
        await asyncio.sleep(2)
        return await departures(cluster) > before

    async def settled(cluster: podwire.Cluster) -> int:
        await until_answered_by(cluster, FIRST)
        await asyncio.sleep(15)  # for all speakers to join
        return await departures(cluster)

    async def speaker_pod(cluster: podwire.Cluster) -> str:
        pods = (await cluster._api.client.list(PODS, "lb")).items
        own = (x for x in pods if x["spec"].get("hostNetwork") and x["spec"]["nodeName"] == FIRST)
        return f"pod/{next(own)['metadata']['name']}"

    async def scenario() -> None:
        async with podwire.Cluster(nodes=3, clients=1, dns=False, time="virtual") as cluster:
            await cluster.apply(WEB.replace("NODE", THIRD))
            before = await settled(cluster)
            await cluster.exec(FIRST, "systemctl", "stop", "speaker")
            assert await departs_within_2_s(cluster, before)
            assert announcing_node(await cluster.get("service/web")) == SECOND
            await cluster.exec(FIRST, "systemctl", "start", "speaker")

            before = await settled(cluster)
            await cluster.exec(FIRST, "systemctl", "restart", "speaker")
            assert await departs_within_2_s(cluster, before)

            before = await settled(cluster)
            async with cluster.crash(FIRST):
                assert not await departs_within_2_s(cluster, before)
                await until_answered_by(cluster, SECOND)

            await install(cluster, "ServiceL2Status")
            for node in (FIRST, SECOND, THIRD):
                await label(cluster, node, {"speaks": "yes"})
            await until_listeners(cluster, FIRST, 7946, 2)
            before = await settled(cluster)
            await cluster.delete(await speaker_pod(cluster), namespace="lb")
            assert await departs_within_2_s(cluster, before)

            before = await settled(cluster)
            async with cluster.crash(await speaker_pod(cluster), namespace="lb"):
                assert not await departs_within_2_s(cluster, before)

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_the_daemon_leaves_memberlist_on_sigterm_but_not_on_sigkill() -> None:
    """Only with routers is the speaker a process, and a target of faults."""

    async def has_left(cluster: podwire.Cluster) -> bool:
        await asyncio.sleep(2)
        return "NodeLeave" in (await cluster.exec("node-1", "journalctl", "-u", "speaker")).stdout

    async def scenario() -> None:
        async with podwire.Cluster(racks=1, nodes=2, dns=False, time="virtual") as cluster:
            await cluster.apply(WEB.replace("NODE", "node-1"))
            await install(cluster, "ServiceL2Status")
            for node in cluster.nodes:
                await label(cluster, node, {"speaks": "yes"})
                await until_listeners(cluster, node, 7946, 2)
            await asyncio.sleep(5)  # for the speakers to join
            async with cluster.crash("node-0/speaker"):
                assert not await has_left(cluster)
            for signal, leaves in (("-KILL", False), ("-TERM", True)):
                await asyncio.sleep(5)
                assert (await cluster.exec("node-0", "pkill", signal, "speaker")).exit_code == 0
                assert await has_left(cluster) == leaves

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_a_not_ready_node_keeps_its_address_until_it_fails() -> None:
    async def until_not_ready(cluster: podwire.Cluster, node: str) -> None:
        await cluster.wait(f"node/{node}", "condition=Ready=Unknown", timeout=120)
        await asyncio.sleep(5)  # for an address to move

    async def scenario() -> None:
        async with podwire.Cluster(nodes=3, clients=1, dns=False, time="virtual") as cluster:
            await cluster.apply(WEB.replace("NODE", THIRD))
            await until_answered_by(cluster, FIRST)
            async with cluster.cut(FIRST, "controlplane"):
                await until_not_ready(cluster, FIRST)
                await until_answered_by(cluster, FIRST, timeout_s=2)
                assert announcing_node(await cluster.get("service/web")) == FIRST

                async with cluster.crash(f"{SECOND}/kubelet"), cluster.poweroff(FIRST):
                    await until_answered_by(cluster, SECOND, timeout_s=10)
                    await until_not_ready(cluster, SECOND)
                    await until_answered_by(cluster, SECOND, timeout_s=2)
                    message = announced_condition(await cluster.get("service/web"))["message"]
                    assert message == f'announcing from node "{SECOND}" with protocol "layer2"'
            await until_answered_by(cluster, FIRST, timeout_s=120)

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_with_an_installation_only_nodes_with_a_speaker_pod_answer() -> None:
    """The pod network is the one that has memberlist's default port."""

    async def scenario() -> None:
        async with podwire.Cluster(
            network="gossip", nodes=3, clients=1, dns=False, time="virtual"
        ) as cluster:
            await cluster.apply(WEB.replace("NODE", THIRD))
            await until_answered_by(cluster, FIRST)
            statuses = await install(cluster, "ServiceL2Status")
            await until_answered_by(cluster)
            assert "no speaker pod runs on node-0" in str(await cluster.diagnose())
            assert "no speaker pod runs on" in str(await cluster.trace("client-0", f"{ADDRESS}:80"))

            for node in (THIRD, SECOND):
                await label(cluster, node, {"speaks": "yes"})
                await until_answered_by(cluster, node)
                (status,) = await until_statuses(cluster, statuses, node)
            pod = status["metadata"]["ownerReferences"][0]["name"]
            lines = [*map(json.loads, (await cluster.logs(pod, namespace="lb")).splitlines())]
            assert f"memberlist: NodeJoin {THIRD}" in [each["msg"] for each in lines]
            assert [each["ips"] for each in lines if "event" in each] == [[ADDRESS]]
            assert not await cluster.diagnose()

            async with cluster.poweroff(SECOND):
                await until_answered_by(cluster, THIRD, timeout_s=10)
                await until_statuses(cluster, statuses, THIRD)
            for node in (THIRD, SECOND):
                await label(cluster, node, {EXCLUDED: ""})
            await until_answered_by(cluster)
            await cluster.apply(INSTALLATION.replace("MODE", "native").replace("IGNORES", "true"))
            await until_answered_by(cluster, SECOND)

            await cluster._api.client.delete(DAEMONSETS, "lb", "speaker")
            await until_answered_by(cluster)
            assert "DaemonSet lb/speaker was deleted" in str(await cluster.diagnose())
            await cluster.delete("namespace/lb")
            await until_answered_by(cluster, FIRST)

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_routes_need_a_speaker_pod_and_an_available_network() -> None:
    async def until_next_hops(cluster: podwire.Cluster, count: int) -> None:
        async def has_them() -> bool:
            routes = await cluster.exec("tor-0", "ip", "route", "show", "198.51.100.1")
            return routes.stdout.count("via") == count

        await cluster.until(has_them, timeout=60)

    async def scenario() -> None:
        async with podwire.Cluster(
            racks=1, nodes=2, clients=1, dns=False, time="virtual"
        ) as cluster:
            client = cluster._api.client
            await cluster.apply(WEB.replace("NODE", "node-0"))
            await until_next_hops(cluster, 2)
            async with cluster.crash("node-1/kubelet"):
                await cluster.wait("node/node-1", "condition=Ready=Unknown", timeout=120)
                await asyncio.sleep(5)  # for a route to be withdrawn
                await until_next_hops(cluster, 2)
            statuses = await install(cluster, "ServiceBGPStatus", "frr-k8s")
            await until_next_hops(cluster, 0)
            assert "no speaker pod runs" in str(await cluster.trace("client-0", "198.51.100.1:80"))
            await label(cluster, "node-1", {"speaks": "yes"})
            await until_next_hops(cluster, 1)
            (status,) = await until_statuses(cluster, statuses, "node-1")
            assert status["status"]["peers"] == ["tor-0"]

            async with cluster.hang("node-1/kubelet"):  # it would reset the condition
                conditions = [{"type": "NetworkUnavailable", "status": "True"}]
                body = {"status": {"conditions": conditions}}
                await client.patch(NODES, "", "node-1", body, "strategic", subresource="status")
                await until_next_hops(cluster, 0)
                await until_statuses(cluster, statuses)
                assert is_true(await cluster.get("node/node-1"), "Ready")

            await cluster.apply(peer(1, "node-0"))
            await cluster.apply(peer(2, "node-1"))
            with pytest.raises(podwire.PodwireError, match="as-3 has myAsn different from as-1"):
                await cluster.apply(peer(3, "node-0"))
            await install(cluster, "ServiceBGPStatus", "native")
            await cluster.apply(peer(3, "node-0"))

    podwire.run(scenario, time="virtual")
