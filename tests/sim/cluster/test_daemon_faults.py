"""Faults of a node's daemons, systemctl and journalctl, in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from podwire import Cluster
from podwire.emulator.base.errors import PodwireError, UsageError
from tests.support.builders import SLEEP, pod
from tests.support.cluster.daemon_faults import fail_every_daemon, reaches, sh, start

pytestmark = pytest.mark.slow


async def readiness(cluster: Cluster) -> str:
    conditions = (await cluster.get("node/node-1"))["status"]["conditions"]
    return next(each["status"] for each in conditions if each["type"] == "Ready")


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_flanneld_repairs_only_while_it_runs(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    web = await start(cluster)
    for fault in (cluster.crash, cluster.hang, lambda name: cluster.slow(name, delay=30)):
        async with fault("node-1/flanneld"):
            await sh(cluster, "iptables -t nat -F FLANNEL-POSTRTG")
            await asyncio.sleep(12)
            assert "MASQUERADE" not in await sh(cluster, "iptables -t nat -S FLANNEL-POSTRTG")
            assert await reaches(cluster, web)
        await asyncio.sleep(6)
        assert "MASQUERADE" in await sh(cluster, "iptables -t nat -S FLANNEL-POSTRTG")
    await sh(cluster, "ip link del flannel.1")
    assert not await reaches(cluster, web)
    assert await sh(cluster, "systemctl restart flanneld.service") == ""
    await asyncio.sleep(2)
    assert await reaches(cluster, web)
    log = await sh(cluster, "journalctl -u flanneld --no-pager")
    assert "node-1 flanneld: Running backend." in log.rpartition("Started flanneld.service.")[2]
    assert "Stopped" not in await sh(cluster, "journalctl -u kube-proxy")
    with pytest.raises(UsageError, match="no daemon 'felix' with the network flannel"):
        async with cluster.crash("node-1/felix"):
            pass


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_containers_outlive_the_kubelet(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    web = await start(cluster)
    async with cluster.crash("node-1/kubelet"):
        assert await sh(cluster, "systemctl is-active kubelet; echo $?") == "failed\n3\n"
        await cluster.apply(pod("late", "node-1", image="busybox", command=SLEEP))
        await asyncio.sleep(70)
        assert await readiness(cluster) == "Unknown"
        assert (await cluster.get("pod/late"))["status"]["phase"] == "Pending"
        assert await reaches(cluster, web)
    await cluster.wait("pod/late")
    await cluster.wait("pod/web")
    assert await readiness(cluster) == "True"
    status = (await cluster.get("pod/web"))["status"]
    assert (status["podIP"], status["containerStatuses"][0]["restartCount"]) == (web, 0)
    async with cluster.slow("node-1/kubelet", delay=5):
        began = asyncio.get_running_loop().time()
        await start(cluster, "slow")
        assert 4 < asyncio.get_running_loop().time() - began < 15
    await cluster.delete("node/node-1")
    await sh(cluster, "systemctl restart kubelet")
    await asyncio.sleep(12)
    assert await readiness(cluster) == "True"


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_a_stopped_kubelet_neither_probes_nor_restarts(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    exits = pod("exits", "node-1", image="busybox", command=SLEEP)
    sick = pod("sick", "node-1", image="busybox", command=SLEEP)
    exits["spec"]["containers"][0]["command"] = ["sh", "-c", "echo run; sleep 20"]
    probe = {"exec": {"command": ["false"]}, "initialDelaySeconds": 10, "failureThreshold": 1}
    sick["spec"]["containers"][0]["livenessProbe"] = probe
    sick["spec"]["terminationGracePeriodSeconds"] = 1

    async def restarts() -> list[int]:
        pods = [await cluster.get(f"pod/{name}") for name in ("exits", "sick")]
        return [each["status"]["containerStatuses"][0]["restartCount"] for each in pods]

    await cluster.apply([exits, sick])
    await cluster.wait("pod/exits")
    await cluster.wait("pod/sick")
    await sh(cluster, "systemctl stop kubelet")
    await asyncio.sleep(90)
    assert await restarts() == [0, 0]
    with pytest.raises(PodwireError, match="kubelet"):
        await cluster.logs("sick")
    with pytest.raises(PodwireError, match="kubelet"):
        await cluster.exec("sick", "true")
    await sh(cluster, "systemctl start kubelet")
    await asyncio.sleep(8)
    assert await restarts() == [1, 1]


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_systemctl_agrees_with_the_faults(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    following = asyncio.create_task(sh(cluster, "timeout 5 journalctl -fu kube-proxy -n0 -o cat"))
    await asyncio.sleep(1)
    shown = await sh(cluster, "systemctl stop kube-proxy; systemctl status kube-proxy; echo $?")
    assert "Active: inactive (dead) since" in shown
    assert shown.endswith("systemd[1]: Stopped kube-proxy.service.\n3\n")
    assert await following == "Stopped kube-proxy.service.\n"
    assert "node-1/kube-proxy is stopped" in str(await cluster.trace("node-1", "node-0:81"))
    assert await sh(cluster, "systemctl start kube-proxy; systemctl is-active kube-proxy") == (
        "active\n"
    )
    async with cluster.hang("node-1/kubelet"):
        assert await sh(cluster, "systemctl is-active kubelet") == "active\n"
        await sh(cluster, "systemctl restart kubelet")
        await start(cluster)
    assert "node-1/kube" not in str(await cluster.trace("node-1", "node-0:81"))
    assert "could not be found" in await sh(cluster, "systemctl stop bird")
    asked = "systemctl is-active kubelet nope 2>/dev/null; echo $?"
    assert await sh(cluster, asked) == "active\ninactive\n0\n"
    matched = await sh(cluster, "journalctl -u 'kube*'")
    assert all(f"Started {name}.service" in matched for name in ("kubelet", "kube-proxy"))
    await sh(cluster, "iptables -A OUTPUT -p icmp -j LOG --log-prefix seen; ping -c1 127.0.0.1")
    assert "node-1 kernel: seen" in await sh(cluster, "journalctl -k -n 1")


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_a_reboot_starts_stopped_units_but_not_crashed_ones(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    listing = "systemctl --plain --no-legend"
    async with cluster.crash("node-1/kube-proxy"):
        await sh(cluster, "systemctl daemon-reload && systemctl stop kubelet")
        assert (await sh(cluster, f"{listing} list-units -a -t service 'kube*'")).splitlines() == [
            "kube-proxy.service loaded failed   failed kube-proxy",
            "kubelet.service    loaded inactive dead   kubelet",
        ]
        assert "kubelet" not in await sh(cluster, "systemctl")
        async with cluster.crash("node-1"):
            pass
        assert await sh(cluster, "systemctl is-failed kubelet kube-proxy") == "active\nfailed\n"
        assert await sh(cluster, f"{listing} --failed | cut -d' ' -f1") == "kube-proxy.service\n"
        assert "is stopped" not in str(await cluster.trace("node-1", "node-0:81"))
        await sh(cluster, "systemctl enable --now kube-proxy")
        assert (await sh(cluster, "systemctl --failed")).endswith("\n0 loaded units listed.\n")
    await asyncio.sleep(600)
    await sh(cluster, "systemctl restart kubelet")
    log = "journalctl -xeu kubelet -t systemd -o cat --no-pager"
    restarted = "Stopped kubelet.service.\nStarted kubelet.service.\n"
    for since in ("'5 minutes ago'", "-1min30s", """"$(date -u '+%F %H:%M')" """):
        assert await sh(cluster, f"{log} -b --since {since}") == restarted
    assert await sh(cluster, f"{log} -b 0 --until -5m") == "Started kubelet.service.\n"
    assert "Failed to parse timestamp" in await sh(cluster, f"{log} --since '5 eons ago'")
    assert "only the current one" in await sh(cluster, f"{log} -b -1")


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, network="calico")
async def test_calico_forwards_without_its_daemons(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    web = await start(cluster)
    await asyncio.sleep(1)
    assert await reaches(cluster, web)
    rules = "iptables -S | sort"
    before = await sh(cluster, rules)
    async with cluster.crash("node-1/bird"), cluster.crash("node-1/felix"):
        await asyncio.sleep(10)
        assert "Established" not in await sh(cluster, "birdcl show protocols", "node-0")
        assert await reaches(cluster, web)
        route = (await sh(cluster, "ip route | grep via | grep bird")).split()[0]
        await sh(cluster, f"ip route del {route}; iptables -F cali-FORWARD")
        await asyncio.sleep(40)
        assert route not in await sh(cluster, "ip route")
        assert await sh(cluster, rules) != before
    await asyncio.sleep(10)
    assert route in await sh(cluster, "ip route")
    assert await sh(cluster, rules) == before
    async with cluster.hang("node-1/felix"):
        new = await start(cluster, "new")
        assert not await reaches(cluster, new)
    await asyncio.sleep(1)
    assert await reaches(cluster, new)
    # A restarted felix removes the rules of a pod that was deleted while it was down.
    async with cluster.crash("node-1/felix"):
        await cluster.delete("pod/new")
        await asyncio.sleep(40)
    await asyncio.sleep(1)
    assert await sh(cluster, rules) == before
    # A node boots without the daemons that are down.
    async with cluster.crash("node-1/felix"), cluster.crash("node-1/kubelet"):
        async with cluster.crash("node-1"):
            pass
        assert await sh(cluster, "systemctl is-active felix bird") == "failed\nactive\n"
    await asyncio.sleep(30)
    assert await reaches(cluster, await start(cluster, "again"))


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, network="calico")
async def test_the_hold_timers_of_a_hung_birds_peers_expire(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    web = await start(cluster)
    await asyncio.sleep(1)
    sessions, routes = "birdcl show protocols all", await sh(cluster, "ip route")
    async with cluster.hang("node-1/bird"):
        assert await sh(cluster, "timeout 5 birdcl show status; echo $?") in ("124\n", "143\n")
        await asyncio.sleep(100)
        assert "Established" in await sh(cluster, sessions, "node-0")
        assert await reaches(cluster, web)
        await asyncio.sleep(140)
        assert "Hold timer expired" in await sh(cluster, sessions, "node-0")
        assert not await reaches(cluster, web)
        assert await sh(cluster, "ip route") == routes
    await asyncio.sleep(40)
    assert await reaches(cluster, web)


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, network="weave")
async def test_weave_restarts_with_its_addresses_and_rules(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    web = await start(cluster)
    state = "iptables -S | sort; iptables -t nat -S | sort; ip -br addr show weave; weave ps"
    before = await sh(cluster, state)
    async with cluster.crash("node-1/weave"), cluster.crash("node-1/weave-npc"):
        assert not await reaches(cluster, web)
        assert "not responding" in await sh(cluster, "weave status")
        await sh(cluster, "iptables -t nat -F WEAVE; iptables -F WEAVE-NPC; ip addr flush weave")
        await sh(cluster, "rm /var/lib/weave/addresses.json")
    await asyncio.sleep(20)
    assert await sh(cluster, state) == before
    assert await reaches(cluster, web)
    assert "connected: " in await sh(cluster, "journalctl -u weave")
    async with cluster.crash("node-1/weave"):
        await cluster.apply(pod("late", "node-1", image="busybox", command=SLEEP))
        await asyncio.sleep(5)
        assert not (await cluster.get("pod/late"))["status"].get("podIP")
    await cluster.wait("pod/late")
    deny = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "deny"},
        "spec": {"podSelector": {}},
    }
    async with cluster.hang("node-1/weave-npc"):
        await cluster.apply(deny)
        await asyncio.sleep(15)
        assert await reaches(cluster, web)
    await asyncio.sleep(1)
    assert not await reaches(cluster, web)


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, network="gossip")
async def test_gossip_restarts_with_its_routes_and_rules(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    web = await start(cluster)
    state = "iptables -S | sort; iptables -t nat -S | sort; ip route"
    before = await sh(cluster, state)
    for fault in (cluster.crash, cluster.hang):
        async with fault("node-1/gossip"):
            await asyncio.sleep(30)
            assert "failed" in await sh(cluster, "serf members -name node-1", "node-0")
            assert not await reaches(cluster, web)
        await asyncio.sleep(35)
        assert await reaches(cluster, web)
    await sh(cluster, "serf leave; ip link set tunl0 down; iptables -t nat -D POSTROUTING 2")
    assert await sh(cluster, state) != before
    await sh(cluster, "systemctl restart gossip")
    await asyncio.sleep(5)
    assert await sh(cluster, state) == before
    assert await reaches(cluster, web)


@pytest.mark.podwire(time="virtual")
@pytest.mark.parametrize("network", ["flannel", "calico", "weave", "gossip"])
async def test_every_daemon_recovers_from_every_fault(network: str) -> None:
    async with Cluster(time="virtual", nodes=2, dns=False, network=network) as cluster:
        await fail_every_daemon(cluster, network, fault_s=3)
