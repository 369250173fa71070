"""Reads the ``State`` of a virtual cluster from its API server, its etcd and its nodes."""

from __future__ import annotations

import asyncio
import json
import re
from ipaddress import IPv4Address, IPv4Network, summarize_address_range
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.client.resource import NODES, PODS
from podwire.etcd.client import EtcdClient
from tests.generated.recovered.addresses import Claim, Kernel, State
from tests.generated.recovered.objects import Pod, Violation, pod_of, readiness_of
from tests.generated.soak.setups import POD_RANGE

if TYPE_CHECKING:
    from podwire import Cluster
    from podwire.cluster.virtual.hosts import NodeHost
    from podwire.emulator.net.stack.netns import NetNs

LEASES: Final = b"/coreos.com/network/subnets/"
BLOCKS: Final = b"/calico/ipam/v2/assignment/"
AFFINITIES: Final = b"/calico/ipam/v2/host/"
_POD_ADDRESS: Final = r"10\.9\.0\.\d+"


class StateReader:
    """Reads one cluster; the caller closes ``etcd``."""

    def __init__(self, cluster: Cluster, network: str) -> None:
        self._cluster = cluster
        self._network = network
        self._virtual = cluster._machines._cluster
        self.api = cluster._api.client
        self.etcd = EtcdClient(self._virtual.plan.etcd_endpoints)

    async def read(self) -> State:
        nodes = (await self.api.list(NODES)).items
        state = State(
            readiness_of(nodes),
            [*map(pod_of, (await self.api.list(PODS, "default")).items)],
            {host.name: await self._kernel(host) for host in self._virtual.nodes},
        )
        await getattr(self, f"_add_{self._network}")(state)
        return state

    async def unreachable(self, state: State) -> list[Violation]:
        """Ping each ready pod from each other one."""
        pods = [pod for pod in state.pods if pod.ip]

        async def first_loss(source: Pod) -> Violation | None:
            addresses = " ".join(str(pod.ip) for pod in pods if pod != source)
            ping = "ping -c 1 -W 2 $ip >/dev/null || { echo $ip; break; }"
            if lost := await self._run(source.name, f"for ip in {addresses}; do {ping}; done"):
                detail = f"{source.name} ({source.ip}) on {source.node} loses {lost.strip()}"
                return Violation("unreachable", detail)
            return None

        return [*filter(None, await asyncio.gather(*map(first_loss, pods)))]

    async def expire_leases(self, node: str) -> None:
        """Revoke the etcd lease of a node's flannel subnet, if it has one."""
        for stored in (await self.etcd.get(LEASES, prefix=True)).kvs:
            if self._node_at(json.loads(stored.value)["PublicIP"]) == node:
                await self.etcd.lease_revoke(stored.lease)

    async def _run(self, where: str, script: str) -> str:
        return (await self._cluster.exec(where, "sh", "-c", script)).stdout

    def _node_at(self, address: str) -> str:
        return next((host.name for host in self._virtual.nodes if host.address == address), address)

    async def _kernel(self, host: NodeHost) -> Kernel:
        kernel = host.node.kernel
        sandboxes = [ns for ns in map(kernel.netns, kernel.netns_names()) if ns is not kernel.root]
        tables = await self._run(host.name, "ip route; bridge fdb show")
        routes = re.findall(rf"^(?:[a-z]+ )?({_POD_ADDRESS}\S*)", tables, re.MULTILINE)
        hops = re.findall(rf"(?:{_POD_ADDRESS}\S* via|dst) (172\S+)", tables)
        return Kernel(
            pod_addresses=[ip for sandbox in sandboxes for ip in _addresses(sandbox)],
            own_addresses=_addresses(kernel.root),
            routes=[*map(IPv4Network, routes)],
            next_hops={*map(self._node_at, hops)},
            veths=sum(device.kind == "veth" for device in kernel.root.devices.values()),
        )

    async def _add_allocated(self, state: State, command: str) -> None:
        for node in state.kernels:
            listing = await self._run(node, command)
            state.allocated += map(IPv4Address, re.findall(_POD_ADDRESS, listing))

    async def _add_flannel(self, state: State) -> None:
        await self._add_allocated(state, "find /var/lib/cni/networks")
        for stored in (await self.etcd.get(LEASES, prefix=True)).kvs:
            owner = self._node_at(json.loads(stored.value)["PublicIP"])
            state.claims.add(Claim(_subnet_in_key(stored.key), owner))

    async def _add_calico(self, state: State) -> None:
        for stored in (await self.etcd.get(BLOCKS, prefix=True)).kvs:
            block, subnet = json.loads(stored.value), _subnet_in_key(stored.key)
            state.claims.add(Claim(subnet, (block.get("affinity") or "").removeprefix("host:")))
            uses = zip(subnet, block["allocations"], strict=True)
            state.allocated += (ip for ip, use in uses if use is not None)
        for stored in (await self.etcd.get(AFFINITIES, prefix=True)).kvs:
            owner, _, block_path = stored.key.removeprefix(AFFINITIES).decode().partition("/")
            if block_path:
                state.claims.add(Claim(_subnet_in_key(stored.key), owner))

    async def _add_gossip(self, state: State) -> None:
        await self._add_allocated(state, "find /var/lib/cni/networks")
        for node in state.kernels:
            subnets = re.findall(r"blackhole (\S+)", await self._run(node, "ip route"))
            state.claims.update(Claim(IPv4Network(subnet), node) for subnet in subnets)

    async def _add_weave(self, state: State) -> None:
        """Add the ring of each node, so that rings which differ have overlapping claims."""
        await self._add_allocated(state, "weave ps")
        for node in state.kernels:
            ring = json.loads(await self._run(node, "weave report") or "{}").get("IPAM", {})
            for entry in ring.get("Entries") or ():
                state.shared_range = IPv4Network(ring["Range"])
                first = IPv4Address(entry["Token"])
                parts = summarize_address_range(first, first + entry["Size"] - 1)
                owner = entry["Nickname"] or entry["Peer"]
                state.claims.update(Claim(part, owner) for part in parts)


def _addresses(namespace: NetNs) -> list[IPv4Address]:
    addresses = (IPv4Address(address.ip) for address in namespace.addrs())
    return [ip for ip in addresses if ip in POD_RANGE]


def _subnet_in_key(key: bytes) -> IPv4Network:
    return IPv4Network(key.decode().rpartition("/")[2].replace("-", "/"))
