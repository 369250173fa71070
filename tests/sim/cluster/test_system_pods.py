"""``systemPods: true``: the network daemons as DaemonSets, in virtual time."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.resource import CONFIGMAPS, DAEMONSETS, EVENTS, PODS

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow


def cluster_of(network: str) -> pytest.MarkDecorator:
    return pytest.mark.podwire(
        time="virtual", nodes=2, dns=False, network=network, system_pods=True, rbac=True
    )


async def sh(cluster: Cluster, script: str, node: str = "node-1") -> str:
    done = await cluster.exec(node, "sh", "-c", script)
    return done.stdout + done.stderr


async def web_pod(cluster: Cluster, name: str = "web") -> str:
    """Start a pod on node-1, and return its address."""
    container = {"name": "main", "image": "busybox", "command": ["sleep", "9999"]}
    spec = {"nodeName": "node-1", "containers": [container]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    )
    await cluster.wait(f"pod/{name}")
    return (await cluster.get(f"pod/{name}"))["status"]["podIP"]


async def reaches(cluster: Cluster, address: str) -> bool:
    return (await cluster.exec("node-0", "ping", "-c1", "-W1", address)).exit_code == 0


class Daemon:
    """A DaemonSet, and its pod on node-1."""

    def __init__(self, cluster: Cluster, name: str, namespace: str = "kube-system") -> None:
        self.cluster, self.name, self.namespace = cluster, name, namespace

    @property
    def api(self) -> Any:
        return self.cluster._api.client

    async def pods(self) -> list[Any]:
        found = (await self.api.list(PODS, self.namespace)).items
        own = [each for each in found if each["metadata"]["name"].startswith(self.name)]
        return sorted(own, key=lambda each: each["spec"]["nodeName"])

    async def pod(self) -> str:
        return (await self.pods())[-1]["metadata"]["name"]

    async def status(self) -> Any:
        return (await self.pods())[-1]["status"]["containerStatuses"][0]

    async def log(self, **options: Any) -> str:
        return await self.cluster.logs(await self.pod(), namespace=self.namespace, **options)

    async def exec(self, *argv: str, **options: Any) -> str:
        pod = await self.pod()
        done = await self.cluster.exec(pod, *argv, namespace=self.namespace, **options)
        return done.stdout + done.stderr

    async def warnings(self, reason: str = "NotEmulated") -> str:
        events = (await self.api.list(EVENTS, self.namespace)).items
        return "\n".join(each["message"] for each in events if each["reason"] == reason)

    async def restart(self, config_map: str, data: dict[str, str]) -> None:
        await self.api.patch(CONFIGMAPS, self.namespace, config_map, {"data": data})
        for each in await self.pods():
            await self.api.delete(PODS, self.namespace, each["metadata"]["name"])
        await asyncio.sleep(8)

    async def edit(self, spec: dict[str, Any]) -> None:
        patch = {"spec": {"template": {"spec": spec}}}
        await self.api.patch(DAEMONSETS, self.namespace, self.name, patch, "strategic")
        await asyncio.sleep(8)


@cluster_of("flannel")
async def test_kube_proxy_follows_its_config_map(podwire_cluster: Cluster) -> None:
    cluster, proxy = podwire_cluster, Daemon(podwire_cluster, "kube-proxy")
    assert [pod["status"]["containerStatuses"][0]["ready"] for pod in await proxy.pods()] == [
        True
    ] * 2
    assert "programming iptables rules" in await proxy.log()
    assert (await sh(cluster, "ps ax")).count("bin/kube-proxy") == 1
    assert "KUBE-SVC-" in await proxy.exec("iptables-save")
    assert await proxy.warnings() == ""
    assert (await sh(cluster, "journalctl -u kube-proxy")).count("systemd[1]") == 1
    assert "not emulated" in await sh(cluster, "curl -s localhost:10249/metrics")
    text = await proxy.exec("cat", "/var/lib/kube-proxy/config.conf")

    edited = text.replace("masqueradeAll: false", "masqueradeAll: true")
    edited = edited.replace("maxPerCore: null", "maxPerCore: 100000")
    edited = edited.replace("nodePortAddresses: null", "nodePortAddresses: [127.0.0.0/8]")
    edited = edited.replace('metricsBindAddress: ""', "metricsBindAddress: 0.0.0.0")
    assert "! -s 10.2.0.0/16" in await sh(cluster, "iptables-save | grep 'j KUBE-MARK-MASQ'")
    await proxy.restart("kube-proxy", {"config.conf": edited})
    assert "! -s" not in await sh(cluster, "iptables-save | grep 'j KUBE-MARK-MASQ'")
    assert "-d 127.0.0.1/32" in await sh(cluster, "iptables-save | grep 'j KUBE-NODEPORTS'")
    assert await sh(cluster, "sysctl -n net.netfilter.nf_conntrack_max") == "400000\n"
    assert "no effect: metricsBindAddress: 0.0.0.0 in config.conf (" in await proxy.warnings()

    await proxy.restart("kube-proxy", {"config.conf": text.replace('mode: ""', "mode: nftables")})
    assert "KUBE-SERVICES" not in await sh(cluster, "iptables-save")
    assert "default/kubernetes" in await proxy.exec("nft", "list", "ruleset")

    await proxy.restart("kube-proxy", {"config.conf": text.replace('mode: ""', "mode: typo")})
    assert (await proxy.status())["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert "Invalid value: 'typo'" in await proxy.log(previous=True)

    await proxy.restart("kube-proxy", {"config.conf": text})
    assert "KUBE-SVC-" in await sh(cluster, "iptables-save")
    assert "kube-proxy" not in await sh(cluster, "nft list tables")


@cluster_of("flannel")
async def test_a_daemon_runs_only_while_its_pod_does(podwire_cluster: Cluster) -> None:
    cluster, proxy = podwire_cluster, Daemon(podwire_cluster, "kube-proxy")
    async with cluster.crash("node-1/kube-proxy"):
        await asyncio.sleep(40)
        status = await proxy.status()
        assert (status["ready"], status["lastState"]["terminated"]["exitCode"]) == (False, 137)
    await asyncio.sleep(1)
    assert (await proxy.status())["ready"]

    async with cluster.crash("node-1/kube-proxy"):
        await proxy.edit({"containers": [{"name": "kube-proxy", "args": ["--v=4"]}]})
        assert (await proxy.status())["ready"]
    assert "the flag --v=4" in await proxy.warnings()
    await proxy.edit({"nodeSelector": {"kubernetes.io/hostname": "node-0"}})
    assert await sh(cluster, "systemctl is-active kube-proxy") == "inactive\n"
    async with cluster._machines.connect("node-1") as node:
        assert "kube-proxy is not running: DaemonSet" in (await node.status())["faults"][0]
    assert "has no running pod" in await sh(cluster, "systemctl start kube-proxy")
    async with cluster.poweroff("node-1"):
        pass
    assert "KUBE-SERVICES" not in await sh(cluster, "iptables-save")
    await proxy.edit({"nodeSelector": None})
    assert "KUBE-SERVICES" in await sh(cluster, "iptables-save")


@cluster_of("flannel")
async def test_flannel_follows_its_config_map(podwire_cluster: Cluster) -> None:
    cluster, flannel = podwire_cluster, Daemon(podwire_cluster, "kube-flannel-ds", "kube-flannel")
    web = await web_pod(cluster)
    assert "Allocated lease" in await flannel.log()
    assert (await sh(cluster, "ps ax")).count("flanneld") == 1
    assert await flannel.warnings() == ""
    assert "FLANNEL_SUBNET=" in await flannel.exec("cat", "/run/flannel/subnet.env")
    usual = {"Network": "10.2.0.0/16", "EnableNFTables": False, "Backend": {"Type": "vxlan"}}
    first = json.loads(await flannel.exec("cat", "/etc/kube-flannel/net-conf.json"))

    async def use(**backend: Any) -> None:
        text = json.dumps({**first, "Backend": backend})
        await flannel.restart("kube-flannel-cfg", {"net-conf.json": text})

    await flannel.restart("kube-flannel-cfg", {"net-conf.json": json.dumps(usual)})
    assert await flannel.warnings() == ""
    await use(Type="ipip")
    assert "ipip in net-conf.json (traffic uses unencrypted VXLAN)" in await flannel.warnings()
    await use(Type="vxlan", VNI=7, Port=4789, MTU=1400, GBP=True)
    link = await sh(cluster, "ip -d link show flannel.7")
    assert "mtu 1350" in link
    assert "dstport 4789" in link
    assert "flannel.7" in await sh(cluster, f"ip route get {web}", "node-0")
    assert await reaches(cluster, web)
    assert "Backend.GBP" in await flannel.warnings()
    for backend in ({"Type": "host-gw"}, {"Type": "vxlan", "DirectRouting": True}):
        await use(**backend)
        assert "dev eth0" in await sh(cluster, f"ip route get {web}", "node-0")
        assert await reaches(cluster, web)
    await use(Type="vxlan", MTU=9000)
    assert "Backend.MTU must be" in await flannel.log(previous=True)
    await use(Type="vxlan")
    assert "flannel.1" in await sh(cluster, f"ip route get {web}", "node-0")
    assert await reaches(cluster, web)


@cluster_of("calico")
async def test_calico_node(podwire_cluster: Cluster) -> None:
    cluster, calico = podwire_cluster, Daemon(podwire_cluster, "calico-node")
    assert (await calico.status())["ready"]
    assert "bird: " in await calico.log()
    assert await calico.warnings() == ""
    assert await calico.exec("calico-node", "-bird-ready") == ""
    async with cluster.crash("node-0/bird"):
        await asyncio.sleep(45)
        assert not (await calico.status())["ready"]
        message = "calico/node is not ready: BIRD is not ready: BGP not established with 172."
        assert message in await calico.warnings("Unhealthy")
    await calico.restart("calico-config", {"veth_mtu": "1300", "typha_service_name": "typha"})
    assert await reaches(cluster, await web_pod(cluster))
    assert "mtu 1300" in await sh(cluster, "ip link show tunl0")
    assert "mtu 1300" in (await cluster.exec("web", "ip", "link", "show", "eth0")).stdout
    assert "typha_service_name: " in await calico.warnings()

    # What applying upstream's manifest adds.
    volume = {"name": "bpffs", "hostPath": {"path": "/sys/fs/bpf", "type": "Directory"}}
    mounts = [{"name": "bpffs", "mountPath": "/sys/fs/bpf"}]
    init = {
        "name": "install-cni",
        "image": "calico/cni:v3.29.0",
        "command": ["/opt/cni/bin/install"],
    }
    main = {"name": "calico-node", "image": "calico/node:v3.29.0", "volumeMounts": mounts}
    await calico.edit({"volumes": [volume], "initContainers": [init], "containers": [main]})
    await cluster.wait("daemonset/calico-node", namespace="kube-system")
    assert "is skipped" in await calico.log(container="install-cni")


@cluster_of("weave")
async def test_weave_net(podwire_cluster: Cluster) -> None:
    cluster, weave = podwire_cluster, Daemon(podwire_cluster, "weave-net")
    web = await web_pod(cluster)
    assert "bridge weave is up" in await weave.log(container="weave")
    assert await weave.warnings() == ""
    env = [{"name": "WEAVE_MTU", "value": "1200"}]
    await weave.edit({"containers": [{"name": "weave", "env": env}]})
    await cluster.wait("daemonset/weave-net", namespace="kube-system")
    assert "the variable WEAVE_MTU" in await weave.warnings()
    assert "1 established" in await weave.exec("./weave", "--local", "status", container="weave")
    assert await reaches(cluster, web)
