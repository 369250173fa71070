"""Calico with dual stack and with IPv6 alone, in virtual time."""

from __future__ import annotations

import asyncio
import hashlib
import json
import shlex
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

NODE_0, NODE_1 = "fd00:172:17::4:201", "fd00:172:17::4:202"


def calico(kind: str, name: str, **spec: Any) -> dict[str, Any]:
    meta = {"name": name}
    return {"apiVersion": "crd.projectcalico.org/v1", "kind": kind, "metadata": meta, "spec": spec}


class Lab:
    def __init__(self, cluster: podwire.Cluster) -> None:
        self.cluster = cluster

    async def run(self, where: str, command: str) -> str:
        done = await self.cluster.exec(where, "sh", "-c", f"{command}; true")
        return done.stdout + done.stderr

    async def shows(self, where: str, command: str, text: str, *, there: bool = True) -> str:
        for _ in range(120):
            if (text in (output := await self.run(where, command))) is there:
                return output
            await asyncio.sleep(0.5)
        raise AssertionError(f"{where}: {command}: {text!r}\n{output}")

    async def patch(self, resource: str, **spec: Any) -> None:
        patch = shlex.quote(json.dumps({"spec": spec}))
        output = await self.run("node-0", f"calicoctl patch {resource} -p {patch}")
        assert output.startswith("Successfully patched")
        assert "WARNING" not in output

    async def pod(self, name: str, node: int, **annotations: list[str]) -> list[str]:
        """Start a web server with a shell; return its addresses."""
        meta = {
            "name": name,
            "labels": {"app": name},
            "annotations": {
                f"cni.projectcalico.org/{key}": json.dumps(value)
                for key, value in annotations.items()
            },
        }
        spec = {"nodeName": f"node-{node}", "containers": [{"name": "c", "image": "nginx:alpine"}]}
        await self.cluster.apply(
            {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}
        )
        await self.cluster.wait(f"pod/{name}")
        return [each["ip"] for each in (await self.cluster.get(f"pod/{name}"))["status"]["podIPs"]]

    async def reaches(self, client: str, ip: str, *, it_does: bool = True) -> None:
        host = f"[{ip}]" if ":" in ip else ip
        await self.shows(client, f"wget -qO- -T 1 http://{host}/", "nginx", there=it_does)


async def allow(lab: Lab, **rule: Any) -> None:
    """Isolate the pod web in both directions, except for one ingress rule."""
    spec = {"types": ["Ingress", "Egress"], "ingress": [{"action": "Allow", **rule}]}
    await lab.cluster.apply(calico("GlobalNetworkPolicy", "web", selector="app == 'web'", **spec))


def simulate(text: str, tmp_path: Path, scenario: Callable[[Lab], Awaitable[None]]) -> None:
    (file := tmp_path / "cluster.yaml").write_text(text)

    async def main() -> None:
        async with podwire.Cluster(file, time="virtual") as cluster:
            await scenario(Lab(cluster))

    podwire.run(main, time="virtual")


def test_dual_stack_routes_and_filters_each_family(tmp_path: Path) -> None:
    async def scenario(lab: Lab) -> None:
        (web4, web6), (_, client6) = await lab.pod("web", 1), await lab.pod("client", 0)
        await lab.reaches("client", web4)
        await lab.reaches("client", web6)
        routes = await lab.run("client", "ip -6 route")
        assert "default via fe80::ecee:eeff:feee:eeee dev eth0" in routes
        routes = await lab.run("node-0", "ip -6 route")
        assert f"/122 via {NODE_1} dev eth0 proto bird metric 1024" in routes
        assert "/122 dev lo proto bird metric 1024" in routes
        status = await lab.run("node-0", "calicoctl node status")
        assert f"| {NODE_1} | node-to-node mesh | up " in status.partition("IPv6 BGP status")[2]
        assert "Mesh_fd00_172_17__4_202 BGP" in await lab.run("node-0", "birdc6 show protocols")
        shown = await lab.run("node-0", "birdcl -s /var/run/calico/bird6.ctl show route all")
        assert f"BGP.next_hop: {NODE_1}\n" in shown
        assert "192.168." not in shown
        assert "Router ID is 172.17.4.201" in await lab.run("node-0", "birdc6 show status")
        assert "fd00:10:244::/56" in await lab.run("node-0", "calicoctl ipam show")
        assert "found 0 problems" in await lab.run("node-0", "calicoctl ipam check")
        assert await lab.cluster.diagnose() == []

        # A rule's networks apply to their own family, and no policy stops neighbor discovery.
        await allow(lab, source={"nets": [f"{client6}/128"]})
        await lab.reaches("client", web4, it_does=False)
        await lab.run("node-1", "ip -6 neigh flush all")
        await lab.reaches("client", web6)
        await allow(lab, ipVersion=4)
        await lab.reaches("client", web6, it_does=False)
        await lab.reaches("client", web4)
        await allow(lab, source={"selector": "all()"})
        await lab.reaches("client", web6)
        assert f"{client6}\n" in await lab.run("node-1", "ipset list")

        # VXLAN replaces the routes of BGP.
        await lab.patch("ippool default-ipv6-ippool", vxlanMode="Always", natOutgoing=True)
        for node in ("node-0", "node-1"):
            await lab.shows(node, "ip -6 route", "dev vxlan-v6.calico proto 80 metric 1024 onlink")
        await lab.shows("node-0", "ip -6 route", "proto bird", there=False)
        await lab.reaches("client", web6)
        link = await lab.run("node-0", "ip -d link show vxlan-v6.calico")
        mac = hashlib.sha1(b"node-0-v6", usedforsecurity=False).digest()[:5].hex(":")
        for text in ("mtu 1430", f"66:{mac}", f"id 4096 local {NODE_0}", "dstport 4789"):
            assert text in link
        assert "cali60masq-ipam-pools src" in await lab.run("node-0", "ip6tables-save -t nat")
        assert await lab.cluster.diagnose() == []

        await lab.cluster.apply(calico("IPPool", "other", cidr="fd00:77::/64"))
        assert (await lab.pod("pooled", 0, ipv6pools=["other"]))[1].startswith("fd00:77::")
        fixed = ["192.168.9.9", "fd00:77::9"]
        assert await lab.pod("fixed", 0, ipAddrs=fixed) == fixed
        assert len(await lab.pod("single", 0, ipFamilies=["IPv6"])) == 1

    simulate("nodes: 2\nipFamily: dual\nnetwork: calico\n", tmp_path, scenario)


def test_ipv6_alone_with_a_reflector_filters_and_bfd(tmp_path: Path) -> None:
    async def scenario(lab: Lab) -> None:
        (web,), _ = await lab.pod("web", 1), await lab.pod("client", 2)
        await lab.reaches("client", web, it_does=False)
        await lab.patch("node node-0", bgp={"routeReflectorClusterID": "1.0.0.1"})
        await lab.cluster.apply(calico("BGPPeer", "rr", peerIP=NODE_0, asNumber=64512))
        await lab.reaches("client", web)
        await lab.shows("node-2", "birdc6 show bfd sessions", " Up ")
        assert "No IPv4 peers found" in await lab.run("node-0", "calicoctl node status")
        assert "ipv4" not in await lab.run("node-0", "calicoctl get ippools,nodes -o yaml")

        await lab.patch("bgpconfig default", serviceClusterIPs=[{"cidr": "fd00:10:96::/112"}])
        await lab.shows("node-0", "birdc6 show route fd00:10:96::/112", f"via {NODE_1}")
        rule = {"action": "Reject", "matchOperator": "In", "cidr": "fd00:10:244::/56"}
        await lab.cluster.apply(calico("BGPFilter", "no-pods", importV6=[rule]))
        await lab.patch("bgppeer rr", filters=["no-pods"])
        await lab.reaches("client", web, it_does=False)

    network = "{type: calico, nodeToNodeMesh: false, bfd: {interval: 1000ms}}"
    text = f"nodes: 3\nipFamily: ipv6\ncontrolTraffic: emulated\nnetwork: {network}\n"
    simulate(text, tmp_path, scenario)


@pytest.mark.parametrize(
    ("family", "network"),
    [("dual", "calico"), ("ipv6", "{type: calico, vxlanMode: CrossSubnet}")],
    ids=["Calico announces", "MetalLB announces"],
)
def test_routers_of_racks_carry_pods_and_services(
    family: str, network: str, tmp_path: Path
) -> None:
    async def scenario(lab: Lab) -> None:
        web, _ = await lab.pod("web", 1), await lab.pod("client", 0)
        for ip in web:
            await lab.reaches("client", ip)
        spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}
        service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}}
        await lab.cluster.apply({**service, "spec": {**spec, "ipFamilyPolicy": "PreferDualStack"}})
        await lab.shows("tor-1", "birdc6 show protocols", "Node_fd00_172_20_1__11 BGP")
        await asyncio.sleep(5)  # of virtual time
        status = (await lab.cluster.get("service/web"))["status"]
        assert len(status["loadBalancer"]["ingress"]) == len(web)
        for each in status["loadBalancer"]["ingress"]:
            await lab.reaches("client-0", each["ip"])
        assert status["conditions"][0]["status"] == "True"

    text = f"nodes: 2\nracks: 2\nclients: 1\nipFamily: {family}\nnetwork: {network}\n"
    simulate(text, tmp_path, scenario)


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ("ipipMode: Always", "there is no IP in IP for IPv6"),
        ("blockSize: 24", "applies only to IPv4"),
        ("podCIDR: 'fd00::/124'", "too small"),
        ("podCIDR: 'fd00::/122'", "too few for 2 nodes"),
        ("bgpPort: 65535", "bird6 uses the next port"),
    ],
)
def test_settings_that_ipv6_cannot_have(fields: str, text: str) -> None:
    with pytest.raises(UsageError, match=text):
        load_spec(f"nodes: 2\nipFamily: ipv6\nnetwork: {{type: calico, {fields}}}\n")
