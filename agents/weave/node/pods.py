"""Connects pods to the bridge ``weave``, as upstream's plugin ``weave-net`` does."""

from __future__ import annotations

import contextlib
import hashlib
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.cni.errors import CniError
from podwire.agents.weave.core.ipam.requests import AddressError
from podwire.agents.weave.core.ipam.storage import Address
from podwire.agents.weave.core.report import EXPOSE
from podwire.agents.weave.node.dataplane import BRIDGE
from podwire.agents.weave.node.http_api import PORT
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.wants import WantedDevice, Wants
from podwire.emulator.kube.client.meta import pod_address_of
from podwire.emulator.net.addr import Prefix, format_ip, local_mac, parse_ip
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Collection

    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.agents.networkpolicy.keeper import PolicyKeeper
    from podwire.agents.weave.node.addresses import Addresses
    from podwire.agents.weave.node.dataplane import Dataplane
    from podwire.emulator.host.gate import Gate
    from podwire.emulator.net.stack.kernel import Kernel

IFNAME: Final = "eth0"
# The ID of a sandbox.
SANDBOX: Final = re.compile(r"[0-9a-f]{64}")
# Upstream's configuration file, which users expect to find; the plugin does not read it.
CONF_FILE: Final = "etc/cni/net.d/10-weave.conflist"
CONF: Final = """{
    "cniVersion": "0.3.0",
    "name": "weave",
    "plugins": [
        {
            "name": "weave",
            "type": "weave-net",
            "hairpinMode": true
        },
        {
            "type": "portmap",
            "capabilities": {"portMappings": true},
            "snat": true
        }
    ]
}
"""


class PodAddress(NamedTuple):
    """The result of ``add``."""

    ip: str


def mac_of(peer: bytes, ip: int) -> bytes:
    """Return the MAC address of the pod that has ``ip`` on the node with the name ``peer``.

    It differs between nodes, because a router drops local frames from an address that it has seen
    at another peer.  It is not random, so that the neighbors' ARP entries stay valid for a pod that
    gets its address again after a crash of its node.
    """
    return local_mac(hashlib.sha256(peer + ip.to_bytes(4, "big")).digest())


def _host_device(container_id: str) -> str:
    return f"vethwepl{container_id[:7]}"


class WeavePods:
    """A network plugin (``PodNetwork``)."""

    plugin_type = "weave-net"

    def __init__(
        self,
        kernel: Kernel,
        dataplane: Dataplane,
        addresses: Addresses,
        policies: PolicyKeeper,
        gate: Gate,
    ) -> None:
        """``gate`` is that of the router, which allocates the addresses."""
        self._gate = gate
        self._kernel = kernel
        self._dataplane = dataplane
        self._addresses = addresses
        self._policies = policies
        self._pods: dict[str, PodAddress] = {}
        self._is_ready = False
        self._connected: asyncio.Event | None = None

    def use(self, addresses: Addresses) -> None:
        """Request addresses from a router that has restarted."""
        self._addresses = addresses

    def defer_until(self, connected: asyncio.Event) -> None:
        """Report readiness at the startup barrier; new pods wait until the mesh has formed."""
        self._is_ready, self._connected = True, connected

    async def reclaim(self) -> None:
        """Claim the addresses of running pods that the router's store has lost."""
        allocator = self._addresses.allocator
        for container_id, (ip,) in [*self._pods.items()]:
            if container_id in self._pods and container_id not in allocator.owned:
                address = Address(parse_ip(ip), allocator.pool.length)
                with contextlib.suppress(AddressError):
                    await self._addresses.claim(container_id, address, later=True)

    def wants(self) -> Wants:
        """The bridge port of each pod."""
        mtu = self._dataplane.mtu
        ports = [
            WantedDevice(
                _host_device(container), mtu, master=BRIDGE, hairpin=True, pod=parse_ip(ip)
            )
            for container, (ip,) in self._pods.items()
        ]
        return Wants("cni", devices=ports)

    def ready(self) -> str | None:
        """None as soon as the bridge has had an address."""
        self._is_ready = self._is_ready or bool(self._dataplane.addresses)
        return None if self._is_ready else "weave-net: waiting for an address"

    async def add(self, container_id: str, netns: str, pod: PodSpec) -> PodAddress:
        """Give the sandbox an address and a link; a repeated call returns the first result."""
        known = self._pods.get(container_id)
        if known is not None:
            return known
        if self._connected is not None:
            await self._connected.wait()
        if self._gate.is_dead:
            raise CniError(
                f'unable to allocate IP address: Post "http://127.0.0.1:{PORT}/ip/{container_id}": '
                f"dial tcp 127.0.0.1:{PORT}: connect: connection refused"
            )
        await self._gate.before_sync()
        allocator = self._addresses.allocator
        preferred = pod_address_of(pod.obj)
        if preferred is not None and allocator.can_give(preferred):
            await self._addresses.claim(container_id, Address(preferred, allocator.pool.length))
        address = await self._addresses.allocate(container_id, allocator.pool)
        if not self._dataplane.addresses:
            # It was taken away (``weave hide``); pods need it as their gateway.
            self._dataplane.expose(await self._addresses.allocate(EXPOSE, allocator.pool))
        try:
            await self._policies.add_pod(pod.obj, format_ip(address.ip))
            self._connect(container_id, netns, address)
        except PodwireError:
            await self.delete(container_id, netns)
            raise
        result = self._pods[container_id] = PodAddress(format_ip(address.ip))
        return result

    def _connect(self, container_id: str, netns: str, address: Address) -> None:
        root, pod, mtu = self._kernel.root, self._kernel.netns(netns), self._dataplane.mtu
        host = _host_device(container_id)
        mac = mac_of(self._dataplane.peer_name, address.ip)
        root.link_add(host, "veth", mtu=mtu, peer=IFNAME, peer_ns=pod, peer_mac=mac)
        root.link_set(host, master=BRIDGE, hairpin=True, up=True)
        pod.link_set(IFNAME, mtu=mtu, up=True)
        pod.addr_add(IFNAME, *address, broadcast=Prefix.of(*address).broadcast)
        gateway = self._dataplane.addresses[0]
        pod.route_replace(Route(Prefix(0, 0), gateway=gateway, dev=IFNAME))
        # Nodes that saw the address elsewhere learn where it is now, as upstream's plugin does it.
        pod.arp.notify(pod.device(IFNAME))

    async def delete(self, container_id: str, netns: str) -> None:
        """Undo ``add``; missing parts are no error."""
        if netns in self._kernel.netns_names():
            pod = self._kernel.netns(netns)
            if any(link.name == IFNAME for link in pod.links()):
                pod.link_del(IFNAME)
        for ip, _ in self._addresses.allocator.owned.get(container_id, ()):
            self._policies.delete_pod(format_ip(ip))
        with contextlib.suppress(AddressError):
            self._addresses.delete(container_id)
        self._pods.pop(container_id, None)

    async def collect(self, live: Collection[str]) -> tuple[str, ...]:
        """Release the addresses of sandboxes that are not in ``live``; returns their IDs."""
        owners = self._addresses.allocator.owned
        # Addresses that users have claimed under other names stay until the users free them.
        dead = sorted(each for each in owners if SANDBOX.fullmatch(each) and each not in live)
        for container_id in dead:
            await self.delete(container_id, f"cni-{container_id}")
        return tuple(dead)
