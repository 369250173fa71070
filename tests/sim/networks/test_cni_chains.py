"""Every pod network uses the first CNI configuration, and runs its plugins by their types."""

from __future__ import annotations

import asyncio
import json
import shlex
from pathlib import Path

import pytest

import podwire
from podwire.agents.cni import programs
from tests.support.builders import pod

pytestmark = pytest.mark.slow

EXAMPLES = Path(__file__).parents[3] / "examples/cni"
NODE = "node-0"
FIRST = "/etc/cni/net.d/05-first.conflist"
BRIDGE = {
    "type": "bridge",
    "bridge": "old0",
    "isDefaultGateway": True,
    "ipam": {"type": "host-local", "subnet": "10.88.0.0/16"},
}
# Records each call, and passes the result on.
SPY = """input=$(cat)
echo "$CNI_COMMAND $(basename $0) ${CNI_NETNS:+netns}" >> /tmp/calls
echo "$input" > /tmp/$CNI_COMMAND
echo "$CNI_ARGS" >&2
echo "$input" | sed 's/.*"prevResult"://; s/}$//'
"""


class Node:
    def __init__(self, cluster):
        self.cluster = cluster

    async def sh(self, line):
        return (await self.cluster.exec(NODE, "sh", "-c", line)).stdout.strip()

    async def write(self, path, text):
        await self.sh(f"printf %s {shlex.quote(text)} > {path}")

    async def configure(self, *plugins):
        conf = {"cniVersion": "1.0.0", "name": "first", "plugins": plugins}
        await self.write(FIRST, json.dumps(conf))

    async def until_printed(self, line, text):
        async with asyncio.timeout(300):
            while text not in await self.sh(line):
                await asyncio.sleep(5)

    async def start(self, name):
        await self.cluster.apply(pod(name, NODE))
        return (await self.cluster.wait(f"pod/{name}"))["status"]["podIP"]

    async def delete(self, name):
        await self.cluster.delete(f"pod/{name}")
        await self.cluster.wait(f"pod/{name}", "delete")

    async def install_example(self):
        await self.write("/opt/cni/bin/mine", (EXAMPLES / "mine").read_text())
        await self.sh((EXAMPLES / "install.sh").read_text())

    async def take_calls(self):
        return (await self.sh("cat /tmp/calls; rm /tmp/calls")).splitlines()


def run(scenario, nodes=1, **options):
    async def main():
        async with podwire.Cluster(time="virtual", nodes=nodes, dns=False, **options) as cluster:
            await scenario(Node(cluster))

    podwire.run(main, time="virtual", seed=0)


@pytest.mark.thorough("flannel", "gossip", "weave")
@pytest.mark.parametrize("network", ["flannel", "calico", "gossip", "weave"])
def test_the_first_file_decides(network):
    async def scenario(node):
        own = json.loads(await node.sh("cat /etc/cni/net.d/10-*"))["plugins"]
        await node.write("/opt/cni/bin/spy", SPY)
        tuning = {"type": "tuning", "sysctl": {"net.ipv4.conf.IFNAME.arp_ignore": "1"}}
        await node.configure(*own, tuning, {"type": "spy"})
        ip = await node.start("chained")
        result = json.loads(await node.sh("cat /tmp/ADD"))["prevResult"]
        assert result["ips"][0]["address"].startswith(f"{ip}/")
        assert await node.sh(f"ip link show {result['interfaces'][0]['name']}")
        setting = "/proc/sys/net/ipv4/conf/eth0/arp_ignore"
        assert await node.sh(f"kubectl exec chained -- cat {setting}") == "1"
        assert not await node.cluster.diagnose()

        await node.configure({"type": "cilium-cni"})
        await node.cluster.apply(pod("stray", NODE))
        error = 'type="cilium-cni" failed (add): failed to find plugin "cilium-cni"'
        await node.until_printed("kubectl get events", error)
        [finding] = await node.cluster.diagnose()
        assert FIRST in finding.cause

        await node.configure(BRIDGE)
        assert await node.start("stray") == "10.88.0.2"
        [finding] = await node.cluster.diagnose()
        assert FIRST in finding.cause
        assert "no route on node-1" in finding.cause

        await node.sh(f"rm {FIRST}")
        [finding] = await node.cluster.diagnose()
        assert finding.remedy == "Recreate the pods at 10.88.0.2."
        await node.delete("stray")
        assert "10.88.0.2" not in await node.sh("ls /var/lib/cni/networks/first")

        await node.sh("rm /etc/cni/net.d/*")
        await node.until_printed("kubectl get nodes", "NotReady")
        [finding] = await node.cluster.diagnose()
        assert f"/etc/cni/net.d/10-{network}.conflist" in finding.cause

    run(scenario, nodes=2, network=network)


def test_standard_plugins_that_are_not_emulated_only_warn():
    async def scenario(node):
        await node.write("/opt/cni/bin/sbr", SPY)
        limit = {"type": "bandwidth", "ingressRate": 1000}
        await node.configure(BRIDGE, {"type": "firewall"}, limit, {"type": "sbr"})
        await node.start("one")
        log = await node.sh("journalctl -u kubelet")
        assert "'firewall' is not emulated" in log
        assert "rate 1Kbit" in await node.sh("tc qdisc show")
        assert await node.take_calls() == ["ADD sbr netns"]

    run(scenario)


def test_del_reverses_the_chain_of_add_also_after_a_reboot():
    async def scenario(node):
        for name in "ab":
            await node.write(f"/opt/cni/bin/{name}", SPY)
        await node.configure(BRIDGE, {"type": "a"}, {"type": "b"})
        await node.start("one")
        await node.delete("one")
        calls = ["ADD a netns", "ADD b netns", "DEL b netns", "DEL a netns"]
        assert await node.take_calls() == calls
        assert "K8S_POD_NAME=one;" in await node.sh("journalctl -u kubelet")

        ip = await node.start("two")
        await node.sh(f"rm {FIRST} /tmp/calls")
        async with node.cluster.poweroff(NODE):
            pass
        assert await node.take_calls() == ["DEL b ", "DEL a"]
        result = json.loads(await node.sh("cat /tmp/DEL"))["prevResult"]
        assert result["ips"][0]["address"] == f"{ip}/16"
        assert not await node.sh("ls /var/lib/cni/chains")

    run(scenario)


def test_a_failed_add_is_reported_and_undone(monkeypatch):
    monkeypatch.setattr(programs, "TIMEOUT_S", 0.5)
    failures = {
        """echo '{"code": 7, "msg": "no", "details": "why"}'; exit 1""": "no; why",
        "echo {}": "the result has no address for eth0",
        "while true; do :; done": "/opt/cni/bin/bad was killed after 0.5 s",
    }

    async def scenario(node):
        await node.configure(BRIDGE, {"type": "bad"})
        for script, message in failures.items():
            on_del = "[ $CNI_COMMAND = DEL ] && echo DEL >> /tmp/calls && exit"
            await node.write("/opt/cni/bin/bad", f"{on_del}\n{script}")
            await node.cluster.apply(pod("web", NODE))
            await node.until_printed("kubectl get events", f'"bad" failed (add): {message}')
            assert "DEL" in await node.take_calls()
            assert "10.88." not in await node.sh("ls /var/lib/cni/networks/first")

    run(scenario)


def test_a_plugins_route_to_its_pod_is_not_blamed():
    without_proxy_arp = """pod=$(basename $CNI_NETNS)
    ip link add mine type veth peer name eth0 netns $pod
    ip link set mine up
    ip route add 10.244.0.101/32 dev mine
    ip -n $pod link set eth0 up
    ip -n $pod addr add 10.244.0.101/24 dev eth0
    ip -n $pod route add default dev eth0
    echo '{"cniVersion": "1.0.0", "ips": [{"address": "10.244.0.101/24"}]}'
    """

    async def scenario(node):
        target = await node.start("other")
        await node.write("/opt/cni/bin/mine", without_proxy_arp)
        await node.configure({"type": "mine"})
        await node.start("routed")
        trace = str(await node.cluster.trace("routed", target))
        assert "ARP" in trace
        assert "stray route" not in trace

    run(scenario, network="gossip")


@pytest.mark.parametrize("removed", ["05-mine.conf", "*"])
def test_pods_of_a_removed_plugin_are_deleted_and_leave_nothing(removed):
    async def scenario(node):
        await node.install_example()
        first, second = await node.start("one"), await node.start("two")
        await node.sh(f"rm /opt/cni/bin/mine /etc/cni/net.d/{removed}")

        await node.delete("one")
        leases = (await node.sh("ls /var/lib/cni/networks/mine")).split()
        assert first not in leases
        assert second in leases
        assert len((await node.sh("ip -o link show master mine0")).splitlines()) == 1

        await node.delete("two")
        assert not await node.sh("ip -o link show master mine0; ls /var/lib/cni/chains")
        assert (await node.sh("journalctl -u kubelet")).count("no longer configured") == 1
        assert "FailedKillPod" not in await node.sh("kubectl get events")

    run(scenario)


@pytest.mark.parametrize(
    ("damage", "error"),
    [
        ("rm /opt/cni/bin/spy", "failed to find plugin"),
        ("echo 'echo broken >&2; exit 1' > /opt/cni/bin/spy", "broken"),
        (f"rm /opt/cni/bin/spy; echo '{{' > {FIRST}", "failed to find plugin"),
    ],
    ids=["missing", "failing", "damaged-configuration"],
)
def test_a_plugin_blocks_deletion_until_it_is_no_longer_configured(damage, error):
    async def scenario(node):
        await node.write("/opt/cni/bin/spy", SPY)
        await node.configure({**BRIDGE, "ipMasq": True}, {"type": "spy"})
        ip = await node.start("web")
        leftovers = "ls /var/lib/cni/networks/first; iptables -t nat -S"
        await node.sh(damage)
        await node.cluster.delete("pod/web")
        await node.until_printed("kubectl get events | grep FailedKillPod", error)
        assert "Terminating" in await node.sh("kubectl get pods")
        assert (await node.sh(leftovers)).count(ip) == 2

        await node.configure(BRIDGE)
        await node.cluster.wait("pod/web", "delete")
        assert ip not in await node.sh(leftovers)

    run(scenario)


def test_a_reboot_releases_the_addresses_of_a_removed_plugin():
    async def scenario(node):
        await node.install_example()
        await node.sh("""sed -i 's|"subnet"|"dataDir": "/leases", &|' /etc/cni/net.d/05-*""")
        ip = await node.start("web")
        assert ip in await node.sh("ls /leases/mine")
        await node.sh("rm /opt/cni/bin/mine /etc/cni/net.d/05-mine.conf")
        async with node.cluster.poweroff(NODE):
            pass
        assert (await node.sh("ls /leases/mine")).split() == ["last_reserved_ip.0", "lock"]

    run(scenario)


def test_mistakes_that_fail_on_a_real_node_only_warn():
    file = "/etc/cni/net.d/05-list.conf"
    conf = {"name": "list", "cniVersions": ["0.4.0", "1.0.0"], "plugins": [BRIDGE, {"type": "spy"}]}

    async def scenario(node):
        await node.sh("mkdir /etc/cni/net.d/00-backup.conf")
        await node.write("/opt/cni/bin/spy", SPY.rstrip() + """ | sed 's/"interface": 1/&0/'""")
        await node.write(file, json.dumps(conf))
        await node.until_printed("journalctl -u kubelet", f" {file}: a real node rejects")
        await asyncio.sleep(300)
        assert (await node.sh("journalctl -u kubelet")).count("a real node rejects") == 1

        assert await node.start("web") == "10.88.0.2"
        assert json.loads(await node.sh("cat /tmp/ADD"))["cniVersion"] == "1.0.0"
        events = "kubectl get events | grep CNIMismatch"
        await node.until_printed(events, f" {file}: a real node rejects")
        await node.until_printed(events, "'ips[0].interface' in the result is 10")
        assert "'ips[0].interface'" in await node.sh("journalctl -u kubelet")

    run(scenario)
