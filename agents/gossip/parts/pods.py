"""Connects pods as Calico does, each with a dedicated veth and route."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.calico.cni.core import wiring
from podwire.agents.calico.cni.core.conf import host_interface
from podwire.agents.cni.errors import CniError
from podwire.agents.cni.hostlocal import HostLocal
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.wants import WantedDevice, WantedRoute, Wants
from podwire.emulator.kube.client.meta import pod_address_of
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from pathlib import Path

    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.emulator.net.stack.kernel import Kernel

IFNAME: Final = "eth0"
ADDRESSES: Final = "var/lib/cni/networks"


class PodAddress(NamedTuple):
    """The result of ``add``."""

    ip: str


class RoutedPods:
    """A network plugin (``PodNetwork``) for pods in ``subnets``.

    ``take_subnet`` is called when these are full; it adds one or raises a PodwireError.
    """

    plugin_type = "gossip"

    def __init__(self, kernel: Kernel, root_dir: Path, *, mtu: int) -> None:
        self.subnets: tuple[Prefix, ...] = ()
        self.take_subnet: Callable[[], None] = lambda: None
        self._kernel = kernel
        self._mtu = mtu
        self._ipam = HostLocal(root_dir / ADDRESSES, "gossip")
        # Pods that run, by the IDs of their containers.
        self._pods: dict[str, tuple[int, PodAddress]] = {}
        # The ID of the last container that got each of the node's devices.
        self._devices: dict[str, str] = {}

    def sandboxes_in(self, subnet: Prefix) -> list[str]:
        """The IDs of pods' sandboxes with addresses of ``subnet``."""
        return [container_id for container_id, (ip, _) in self._pods.items() if ip in subnet]

    def wants(self) -> Wants:
        """The device and the route of each pod."""
        pods = {name: self._pods[container_id][0] for name, container_id in self._devices.items()}
        return Wants(
            "cni",
            devices=[WantedDevice(name, pod=ip) for name, ip in pods.items()],
            routes=[WantedRoute(Route(Prefix(ip, 32), name), pod=ip) for name, ip in pods.items()],
            sysctls=[(f"net.ipv4.conf.{name}.proxy_arp", 1) for name in pods],
        )

    def ready(self) -> str | None:
        """None once the node has a subnet."""
        return None if self.subnets else "gossip: this node has no subnet yet"

    async def add(self, container_id: str, netns: str, pod: PodSpec) -> PodAddress:
        """Give the sandbox an address and a link; a repeated call returns the first result."""
        known = self._pods.get(container_id)
        if known is not None:
            return known[1]
        preferred = pod_address_of(pod.obj)
        ip = self._ipam.add(self._range(), container_id, IFNAME, preferred=preferred).ip
        interface = host_interface(pod.namespace, pod.name)
        try:
            wiring.connect(self._kernel, netns, IFNAME, interface, ip, mtu=self._mtu)
        except PodwireError:
            self._ipam.delete(container_id, IFNAME)
            raise
        address = PodAddress(format_ip(ip))
        self._pods[container_id] = (ip, address)
        self._devices[interface] = container_id
        return address

    def _range(self) -> dict[str, object]:
        """The first subnet with a free address; so the last ones become empty first."""
        subnet = self._subnet_with_space()
        if subnet is None:
            self.take_subnet()
            subnet = self._subnet_with_space()
        if subnet is None:
            raise CniError("no IP addresses available")
        # The first address is the node's, for its tunnel.
        gateway, last = format_ip(subnet.network), format_ip(subnet.broadcast)
        return {"ranges": [[{"subnet": str(subnet), "gateway": gateway, "rangeEnd": last}]]}

    def _subnet_with_space(self) -> Prefix | None:
        free = (s for s in self.subnets if len(self.sandboxes_in(s)) < s.size - 1)
        return next(free, None)

    async def delete(self, container_id: str, netns: str) -> None:
        """Undo ``add``; missing parts are no error."""
        if netns in self._kernel.netns_names():
            wiring.disconnect(self._kernel, netns, IFNAME, "")
        self._ipam.delete(container_id, IFNAME)
        self._pods.pop(container_id, None)
        self._devices = {name: of for name, of in self._devices.items() if of != container_id}

    async def collect(self, live: Collection[str]) -> tuple[str, ...]:
        """Release the addresses of sandboxes that are not in ``live``; returns their IDs."""
        dead = sorted(set(self._ipam.containers()) - {*live})
        for container_id in dead:
            await self.delete(container_id, f"cni-{container_id}")
        return tuple(dead)
