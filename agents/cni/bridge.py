"""The bridge plugin: connects a pod to the bridge cni0 with a veth pair.

Source: containernetworking/plugins, plugins/main/bridge; the 2017 behaviour from
containernetworking/cni v0.5 (addresses 0a:58 + IPv4 from pkg/utils/hwaddr).
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.cni.errors import CniError
from podwire.agents.cni.result import AddressConf, CniResult, Interface, RouteConf
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, format_mac
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    import random
    from collections.abc import Container, Mapping

    from podwire.emulator.base.eras import CniBehavior
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

DEFAULT_ROUTE = Prefix(0, 0)
# Attempts to find an unused name for the host's veth, as in ip.makeVethPair.
_NAME_DRAWS = 10


class BridgeConf(NamedTuple):
    """The bridge plugin's own configuration."""

    bridge: str
    is_gateway: bool
    is_default_gateway: bool
    hairpin: bool
    mtu: int

    @classmethod
    def parse(cls, conf: Mapping[str, Any]) -> BridgeConf:
        """Read the plugin's JSON; isDefaultGateway implies isGateway."""
        default_gateway = bool(conf.get("isDefaultGateway"))
        return cls(
            str(conf.get("bridge", "cni0")),
            bool(conf.get("isGateway")) or default_gateway,
            default_gateway,
            bool(conf.get("hairpinMode")),
            int(conf.get("mtu", 0)) or 1500,
        )


def hardware_addr(ip: int) -> bytes:
    """The MAC address in 2017: 0a:58 and the IPv4 address (pkg/utils/hwaddr PrivateMACPrefix)."""
    return b"\x0a\x58" + ip.to_bytes(4, "big")


def random_mac(rng: random.Random) -> bytes:
    """A locally administered unicast address, as the kernel's eth_random_addr draws it."""
    mac = bytearray(rng.randbytes(6))
    mac[0] = mac[0] & 0xFE | 0x02
    return bytes(mac)


def container_routes(
    conf: BridgeConf, ipam: Mapping[str, Any], gateway: int
) -> tuple[RouteConf, ...]:
    """The container's routes: those of the IPAM section, then the default route if configured."""
    routes = [RouteConf(Prefix.parse(route["dst"]), gateway) for route in ipam.get("routes", ())]
    if conf.is_default_gateway and all(route.dst != DEFAULT_ROUTE for route in routes):
        routes.append(RouteConf(DEFAULT_ROUTE, gateway))
    return tuple(routes)


@functools.lru_cache(maxsize=2)  # all pods of a node have the same, whose memory they share
def _routes_in_pod(routes: tuple[RouteConf, ...], ifname: str) -> tuple[Route, ...]:
    return tuple(Route(dst=each.dst, gateway=each.gateway, dev=ifname) for each in routes)


class BridgePlugin:
    """ADD and DEL of type ``bridge`` on one kernel."""

    def __init__(self, kernel: Kernel, *, behavior: CniBehavior, rng: random.Random) -> None:
        self._kernel = kernel
        self._behavior = behavior
        self._rng = rng

    def add(
        self,
        conf: BridgeConf,
        address: AddressConf,
        routes: tuple[RouteConf, ...],
        *,
        netns: str,
        ifname: str,
    ) -> CniResult:
        """Connect ``netns`` to the bridge; a CniError leaves no link behind."""
        pod = self._kernel.netns(netns)
        try:
            self._ensure_bridge(conf, address)
            host_veth = self._connect(conf, address, routes, pod, ifname)
        except UsageError as error:
            self.delete(netns=netns, ifname=ifname)
            raise CniError(str(error)) from None
        root = self._kernel.root
        return CniResult(
            (
                Interface(conf.bridge, format_mac(root.devices[conf.bridge].mac)),
                Interface(host_veth, format_mac(root.devices[host_veth].mac)),
                Interface(ifname, format_mac(pod.devices[ifname].mac), f"/var/run/netns/{netns}"),
            ),
            (address,),
            routes,
        )

    def delete(self, *, netns: str, ifname: str) -> None:
        """Remove the pod's link and so its peer; it is no error if there is none."""
        if netns not in self._kernel.netns_names():
            return
        pod = self._kernel.netns(netns)
        if ifname in pod.devices:
            pod.link_del(ifname)

    def _ensure_bridge(self, conf: BridgeConf, address: AddressConf) -> None:
        root = self._kernel.root
        present = root.devices.get(conf.bridge)
        if present is not None and present.kind != "bridge":
            raise CniError(f'"{conf.bridge}" already exists but is not a bridge')
        if present is None:
            # Without a fixed MAC address, a bridge has the lowest of its ports' and changes with
            # them.
            mac = (
                hardware_addr(address.gateway)
                if self._behavior.derives_macs
                else random_mac(self._rng)
            )
            root.link_add(conf.bridge, "bridge", mac=mac, mtu=conf.mtu)
        if present is None or not present.up:
            root.link_set(conf.bridge, up=True)
        if not conf.is_gateway:
            return
        held = root.addressing.of(conf.bridge)
        if any(each.ip == address.gateway and each.length == address.length for each in held):
            return
        wanted = f"{format_ip(address.gateway)}/{address.length}"
        if any(Prefix.of(each.ip, each.length) for each in held):
            raise CniError(
                f'failed to set bridge addr: "{conf.bridge}" already has an IP address '
                f"different from {wanted}",
            )
        root.addr_add(
            conf.bridge, address.gateway, address.length, broadcast=self._broadcast(address)
        )
        root.sysctl["net.ipv4.ip_forward"] = 1

    def _connect(
        self,
        conf: BridgeConf,
        address: AddressConf,
        routes: tuple[RouteConf, ...],
        pod: NetNs,
        ifname: str,
    ) -> str:
        root = self._kernel.root
        if ifname in pod.devices:
            raise CniError(self._taken_text(ifname))
        host_veth = self._draw_name(root.devices)
        mac = hardware_addr(address.ip) if self._behavior.derives_macs else random_mac(self._rng)
        if self._behavior.has_legacy_veth:
            # 0.5 created the pair in the container's namespace and moved the host's end.
            pod.link_add(ifname, "veth", mac=mac, mtu=conf.mtu, peer=host_veth, txqlen=0)
            pod.link_set(host_veth, netns=root)
        else:
            pod.link_add(ifname, "veth", mac=mac, mtu=conf.mtu, peer=host_veth, peer_ns=root)
        root.link_set(host_veth, mtu=conf.mtu, master=conf.bridge, hairpin=conf.hairpin, up=True)
        if not self._behavior.derives_macs:
            # Its MAC address is new, but others may remember that of a pod that had the address.
            pod.sysctl[f"net.ipv4.conf.{ifname}.arp_notify"] = 1
        pod.addr_add(ifname, address.ip, address.length, broadcast=self._broadcast(address))
        pod.link_set(ifname, up=True)
        for route in _routes_in_pod(routes, ifname):
            pod.route_replace(route)
        return host_veth

    def _draw_name(self, taken: Container[str]) -> str:
        for _ in range(_NAME_DRAWS):
            name = f"veth{self._rng.getrandbits(32):08x}"
            if name not in taken:
                return name
        raise CniError("failed to find a unique veth name")

    def _taken_text(self, ifname: str) -> str:
        if self._behavior.has_legacy_errors:
            return f"container veth name provided ({ifname}) already exists"
        return f'container veth name ("{ifname}") already exists'

    def _broadcast(self, address: AddressConf) -> int | None:
        return (
            None
            if self._behavior.has_legacy_veth
            else Prefix.of(address.ip, address.length).broadcast
        )
