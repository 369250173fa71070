"""IPv6 addresses: link-local ones, duplicate address detection (DAD) and source selection.

Source: net/ipv6/addrconf.c, RFC 4862 and RFC 6724.  A device that is up and has a carrier gets a
link-local address.  A new address is tentative: within a second, a solicitation asks whether
another host has it, and a second later it becomes usable.  A device loses all its addresses when it
goes down, when IPv6 is disabled on it, and when its MTU falls below 1280.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import (
    LOOPBACK6,
    V6,
    Prefix,
    format_ip,
    format_mac,
    is_link_local,
    is_multicast,
)
from podwire.emulator.net.stack.ip.addressing import MAX_ADDRESSES, SCOPE_ORDER
from podwire.emulator.net.stack.ip.fib import RouteType, ipv6_kernel_route
from podwire.emulator.net.stack.ip.ipv6_routes import Ipv6Routes
from podwire.emulator.net.stack.records import AddrInfo
from podwire.emulator.net.wire import ipv6

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.ipv6_layer import Ipv6Layer
    from podwire.emulator.net.stack.timers import Timer

MAX_DAD_DELAY_S: Final = 1.0  # net.ipv6.conf.*.router_solicitation_delay
# Destinations whose source address is remembered; the cache is emptied when it is full.
MAX_CACHED_SOURCES: Final = 1024
_SITE_LOCAL: Final = Prefix(V6 | 0xFEC0 << 112, 10)
_UNIQUE_LOCAL: Final = Prefix(V6 | 0xFC00 << 112, 7)
# The values of RFC 4291 section 2.7.
_LINK, _SITE, _GLOBAL = 2, 5, 14

_KernelRoute = tuple[RouteType, Prefix]


class _Interface:
    """The IPv6 state of a device."""

    __slots__ = ("dad", "is_ready", "is_up", "nonce", "routes")

    def __init__(self) -> None:
        self.is_up = False
        # True from the first carrier until the device goes down.
        self.is_ready = False
        self.dad: dict[int, Timer] = {}
        self.nonce = b""
        # What the addresses have added, even if a user has deleted it since.
        self.routes: list[_KernelRoute] = []


class Addrconf(Ipv6Routes):
    """A device lists its addresses by scope, global ones first, and the newest first in each."""

    def __init__(self, layer: Ipv6Layer) -> None:
        super().__init__(layer)
        self._v6 = layer
        self._interfaces: dict[Device, _Interface] = {}
        self._sources: dict[tuple[Device | None, int], int | None] = {}

    def find(self, dev: str, ip: int) -> AddrInfo | None:
        """Return an address of a device, even if it is tentative."""
        for addr in self.of(dev):
            if addr.ip == ip:
                return addr
        return None

    def is_router(self, device: Device) -> bool:
        """Report whether a device acts as a router on its link."""
        return bool(self._ns.sysctl.ipv6_conf(device.name, "forwarding"))

    # -- addresses -------------------------------------------------------------------------------

    def add(
        self, dev: str, ip: int, length: int, scope: str, broadcast: int | None, nodad: bool = False
    ) -> None:
        """``ip addr add``; as in Linux, the address itself determines the scope."""
        device = self._ns.link_table.get(dev)
        if not 0 <= length <= 128 or scope not in SCOPE_ORDER:
            raise UsageError(f"Error: any valid prefix is expected rather than /{length}")
        if broadcast is not None:
            raise UsageError("Broadcast can be set only for IPv4 addresses")
        if not device.ethernet:
            raise UsageError(f"IPv6 on {device.kind} devices is not emulated")
        if device.mtu < ipv6.MIN_MTU:
            raise UsageError("RTNETLINK answers: Invalid argument")
        if problem := self._problem(device, ip):
            raise UsageError(f"Error: ipv6: {problem}.")
        if len(self.of(dev)) >= MAX_ADDRESSES:
            raise UsageError("RTNETLINK answers: No buffer space available")
        self._insert(device, ip, length, nodad)
        self._sync(device)
        self._ns.kernel.invalidate_flows()

    def _problem(self, device: Device, ip: int) -> str:
        if ip == V6:
            return "Invalid address"
        if is_multicast(ip):
            return 'Cannot assign multicast address without "IFA_F_MCAUTOJOIN" flag'
        if ip == LOOPBACK6 and device.kind != "lo":
            return "Cannot assign loopback address on this device"
        if self._ns.sysctl.ipv6_conf(device.name, "disable_ipv6"):
            return "IPv6 is disabled on this device"
        return "" if self.find(device.name, ip) is None else "address already assigned"

    def _insert(self, device: Device, ip: int, length: int, nodad: bool) -> None:
        conf = self._ns.sysctl.ipv6_conf
        has_dad = device.arp and max(conf("all", "accept_dad"), conf(device.name, "accept_dad")) > 0
        names = {_LINK: "link", _SITE: "site", _GLOBAL: "global"}
        scope = "host" if ip == LOOPBACK6 else names[_scope(ip)]
        tentative = has_dad and not nodad
        addr = AddrInfo(device.index, device.name, ip, length, scope, None, False, nodad, tentative)
        present = self._addrs.setdefault(device.name, [])
        present.insert(sum(_scope(each.ip) > _scope(ip) for each in present), addr)
        if not tentative:
            self._report(device, ip)
        elif self._interface(device).is_ready:
            self._start_dad(device, ip)

    def _report(self, device: Device, ip: int) -> None:
        """Notify the devices of a usable address; other links cannot reach a link-local one."""
        if ip != LOOPBACK6:
            for link in [device] if is_link_local(ip) else self._ns.link_table.sorted():
                link.address_added(ip)

    def delete(self, dev: str, ip: int, length: int) -> None:
        """``ip addr del``; routes through gateways in its subnet stay."""
        device = self._ns.link_table.get(dev)
        addr = self.find(dev, ip)
        if addr is None or addr.length != length:
            raise UsageError("Error: ipv6: address not found.")
        self._remove(device, [addr])
        self._ns.kernel.invalidate_flows()

    def _remove(self, device: Device, removed: list[AddrInfo]) -> None:
        for addr in removed:
            self._stop_dad(device, addr.ip)
            self._addrs[device.name].remove(addr)
        self._sync(device)
        for addr in removed:
            if not self._ns.is_local(addr.ip):
                self._forget_source(addr.ip)
                self._ns.netfilter.address_gone(device.name, addr.ip)

    def _interface(self, device: Device) -> _Interface:
        if device not in self._interfaces:
            self._interfaces[device] = _Interface()
        return self._interfaces[device]

    def _sync(self, device: Device) -> None:
        """Add and remove the kernel's routes after a device or its addresses have changed."""
        self._sources.clear()
        state = self._interface(device)
        wanted: dict[_KernelRoute, None] = {}
        for addr in self.of(device.name):
            prefix = Prefix.of(addr.ip, addr.length)
            if state.is_up and addr.ip != LOOPBACK6:
                wanted[RouteType.UNICAST, prefix] = None
            if not addr.tentative:
                wanted[RouteType.LOCAL, Prefix.single(addr.ip)] = None
                if addr.length < 127 and prefix.network != V6 and self.is_router(device):
                    wanted[RouteType.ANYCAST, Prefix.single(prefix.network)] = None
        if state.is_ready and device.kind != "lo":
            wanted[RouteType.MULTICAST, Prefix(ipv6.MULTICAST, 8)] = None
        before = dict.fromkeys(state.routes)
        state.routes = list(wanted)
        for key in before | wanted:
            if (key in before) != (key in wanted):
                route = ipv6_kernel_route(key[0], key[1], device.name)
                fib = self._layer.main if route.table == "main" else self._layer.local
                is_present = route in fib.at(route.dst)
                if key in wanted and not is_present:
                    fib.insert(route)
                elif key not in wanted and is_present:
                    fib.remove(route)

    # -- what happens to devices -----------------------------------------------------------------

    def update(self, device: Device) -> None:
        """Follow a change of a device's state, carrier, MTU or settings."""
        state = self._interfaces.get(device)
        if device.has_ipv6:
            self.device_up(device)
        elif state is not None and (state.is_up or not self._ns.link_table.supports_ipv6(device)):
            self.device_down(device)
        elif state is not None:
            self._sync(device)

    def device_up(self, device: Device) -> None:
        """With the first carrier, add the link-local address and start DAD (addrconf_notify)."""
        state = self._interface(device)
        if not state.is_up:
            state.is_up = True
            self._set_nexthops_dead(device.name, dead=False)
        if device.carrier and not state.is_ready:
            state.is_ready = True
            for addr in self.of(device.name):
                if addr.tentative:
                    self._start_dad(device, addr.ip)
            ip = LOOPBACK6 if device.kind == "lo" else ipv6.link_local(device.mac)
            if self.find(device.name, ip) is None:
                self._insert(device, ip, 128 if ip == LOOPBACK6 else 64, False)
        self._sync(device)

    def device_down(self, device: Device) -> None:
        """Remove all addresses, routes, neighbors and proxies of a device (addrconf_ifdown)."""
        state = self._interface(device)
        state.is_up = state.is_ready = False
        self._remove(device, list(self.of(device.name)))
        del self._interfaces[device]
        self._remove_routes(lambda route: route.dev == device.name)
        self._layer.local.remove_where(lambda route: route.dev == device.name)
        self._set_nexthops_dead(device.name, dead=True)
        self._ns.neigh.flush_device(device, version=6)
        self._v6.ndp.forget_device(device)

    def forget_device(self, device: Device) -> None:
        if device in self._interfaces:
            self.device_down(device)
        self._v6.ndp.forget_device(device)
        super().forget_device(device)

    # -- duplicate address detection -------------------------------------------------------------

    def _start_dad(self, device: Device, ip: int) -> None:
        rng, state = self._ns.kernel.rng, self._interface(device)
        state.nonce = state.nonce or rng.getrandbits(48).to_bytes(6, "big")
        probes = self._ns.sysctl.ipv6_conf(device.name, "dad_transmits")
        self._continue_dad(device, ip, probes, rng.random() * MAX_DAD_DELAY_S)

    def _continue_dad(self, device: Device, ip: int, probes: int, delay_s: float) -> None:
        kernel = self._ns.kernel
        self._interface(device).dad[ip] = kernel.timers.at(
            kernel.clock() + delay_s, lambda: self._probe(device, ip, probes)
        )

    def _stop_dad(self, device: Device, ip: int) -> None:
        timer = self._interface(device).dad.pop(ip, None)
        if timer is not None:
            timer.cancel()

    def _probe(self, device: Device, ip: int, remaining: int) -> None:
        if remaining <= 0:
            self._end_dad(device, ip, failed=False)
            self._report(device, ip)
            return
        delay_s = self._layer.neigh_sysctl("retrans_time_ms", device.name) / 1000
        self._continue_dad(device, ip, remaining - 1, delay_s)
        self._v6.ndp.detect_duplicate(device, ip, self._interface(device).nonce)

    def duplicate_seen(self, device: Device, ip: int, mac: bytes, nonce: bytes | None) -> None:
        """Fail DAD, unless the message is this device's own and was looped back (RFC 7527)."""
        state = self._interface(device)
        if ip in state.dad and nonce != state.nonce:
            self._end_dad(device, ip, failed=True)
            self._ns.kernel.log.write_limited(
                f"IPv6: {device.name}: IPv6 duplicate address {format_ip(ip)} used by "
                f"{format_mac(mac)} detected!"
            )

    def _end_dad(self, device: Device, ip: int, *, failed: bool) -> None:
        self._stop_dad(device, ip)
        self._addrs[device.name] = [
            replace(addr, tentative=failed, dadfailed=failed) if addr.ip == ip else addr
            for addr in self.of(device.name)
        ]
        self._sync(device)
        self._ns.kernel.invalidate_flows()

    # -- choosing a source -----------------------------------------------------------------------

    def select(self, dev: Device | None, dst: int, max_scope: str = "global") -> int | None:
        """Apply the rules 1, 2, 5, 6 and 8 of RFC 6724 (ipv6_dev_get_saddr)."""
        key = (dev, dst)
        if key not in self._sources:
            if len(self._sources) >= MAX_CACHED_SOURCES:
                self._sources.clear()
            is_confined = is_multicast(dst) or _scope(dst) <= _LINK
            name = "" if dev is None else dev.name
            found = self.of(name) if name and is_confined else list(self.dump())
            usable = [addr for addr in found if not addr.tentative]
            best = max(usable, key=lambda addr: _preference(addr, name, dst)) if usable else None
            self._sources[key] = None if best is None else best.ip
        return self._sources[key]


def _scope(ip: int) -> int:
    if is_multicast(ip):
        return ip >> 112 & 0xF
    if is_link_local(ip) or ip == LOOPBACK6:
        return _LINK
    return _SITE if ip in _SITE_LOCAL else _GLOBAL


def _preference(addr: AddrInfo, dev: str, dst: int) -> list[int]:
    """Rank a source address; the narrowest scope that reaches ``dst`` is the best."""
    scope = _scope(addr.ip)
    return [
        int(addr.ip == dst),
        -scope if scope >= _scope(dst) else scope - 128,
        int(addr.dev == dev),
        int((addr.ip in _UNIQUE_LOCAL) == (dst in _UNIQUE_LOCAL)),
        min(128 - (addr.ip ^ dst).bit_length(), addr.length),
    ]
