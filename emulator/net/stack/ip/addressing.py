"""Addresses and routes of one IP version in a namespace.

Source: net/ipv4/fib_frontend.c and fib_semantics.c.  Error texts are iproute2's around the kernel's
extack messages.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.ip.fib import MAX_NEXTHOPS, MAX_ROUTES, NextHop, Route, RouteType

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.fib import Fib
    from podwire.emulator.net.stack.ip.layer import IpLayer
    from podwire.emulator.net.stack.records import AddrInfo

# Addresses of one device; Linux has no limit; more is taken for a mistake.
MAX_ADDRESSES: Final = 1024
SCOPE_ORDER: Final = {"global": 0, "site": 200, "link": 253, "host": 254}


class Addressing(ABC):
    """Keeps the addresses by device name, and changes the routing tables."""

    def __init__(self, layer: IpLayer) -> None:
        self._layer = layer
        self._ns = layer.ns
        self._addrs: dict[str, list[AddrInfo]] = {}

    @abstractmethod
    def add(
        self, dev: str, ip: int, length: int, scope: str, broadcast: int | None, nodad: bool = False
    ) -> None:
        """``ip addr add``; UsageError with the real text."""

    @abstractmethod
    def delete(self, dev: str, ip: int, length: int) -> None:
        """``ip addr del``; UsageError with the real text."""

    @abstractmethod
    def select(self, dev: Device | None, dst: int, max_scope: str = "global") -> int | None:
        """Choose the source address of packets to ``dst`` that leave by ``dev``."""

    @abstractmethod
    def device_up(self, device: Device) -> None:
        """Add the addresses and routes of a device that has come up."""

    @abstractmethod
    def device_down(self, device: Device) -> None:
        """Remove what a device loses when it goes down."""

    @abstractmethod
    def _checked(self, route: Route) -> Route:
        """Validate a new route, and return it as it is stored."""

    def of(self, dev: str) -> list[AddrInfo]:
        """The addresses of a device, in the order of ``ip addr``."""
        return self._addrs.get(dev, [])

    def dump(self) -> tuple[AddrInfo, ...]:
        """Every address, by device index."""
        return tuple(
            addr
            for device in self._ns.link_table.sorted()
            for addr in self._addrs.get(device.name, ())
        )

    @contextmanager
    def hidden(self, addr: AddrInfo) -> Iterator[None]:
        """Hide an address during a ``with`` block, and all that ``delete`` would remove with it."""
        present, prefix = self.of(addr.dev), Prefix.of(addr.ip, addr.length)
        is_ipv4 = prefix.version == 4
        siblings = [each for each in present if Prefix.of(each.ip, each.length) == prefix]
        removed = siblings if is_ipv4 and not addr.secondary else [addr]
        kept = [each for each in present if each not in removed]
        gone = {each.ip for each in removed} - {e.ip for e in self.dump() if e not in removed}

        def goes(route: Route) -> bool:
            if route.src in gone:
                return True
            if route.dev != addr.dev:
                return False
            if is_ipv4 and not kept:
                return True
            is_shared = route.type in (RouteType.ANYCAST, RouteType.BROADCAST)
            is_edge = route.dst.network in (prefix.network, prefix.broadcast)
            is_subnet = removed == siblings and (route.dst == prefix or (is_shared and is_edge))
            is_host = route.dst.size == 1 and route.dst.network == addr.ip
            return route.protocol == "kernel" and (is_subnet or is_host)

        with ExitStack() as stack:
            stack.callback(self._addrs.__setitem__, addr.dev, present)
            self._addrs[addr.dev] = kept
            for fib in self._layer.tables().values():
                for dst in {route.dst for route in fib if goes(route)}:
                    stack.callback(fib.substitute, dst, fib.at(dst))
                    fib.substitute(dst, [route for route in fib.at(dst) if not goes(route)])
            yield

    def _tables(self) -> list[Fib]:
        """Every table but ``local``."""
        return [fib for name, fib in self._layer.tables().items() if name != "local"]

    def _remove_routes(self, predicate: Callable[[Route], bool]) -> None:
        for fib in self._tables():
            fib.remove_where(predicate)

    # -- what happens to devices -----------------------------------------------------------------

    def _set_nexthops_dead(self, dev: str, *, dead: bool, gone: bool = False) -> None:
        """fib_sync_up, fib_sync_down_dev: mark the next hops through a device as dead or alive.

        A route goes with its last live next hop, or with any whose device is unregistered.
        """
        for fib in self._tables():
            if not fib.multipaths:
                continue
            for route in [route for route in fib if route.nexthops and route.uses(dev)]:
                hops = tuple(
                    replace(hop, dead=dead) if hop.dev == dev else hop for hop in route.nexthops
                )
                if gone or all(hop.dead for hop in hops):
                    fib.remove(route)
                elif hops != route.nexthops:
                    fib.exchange(route, replace(route, nexthops=hops))

    def forget_device(self, device: Device) -> None:
        """Remove the addresses and routes of a device that leaves the namespace."""
        self._addrs.pop(device.name, None)
        self._remove_routes(lambda route: route.dev == device.name)
        self._set_nexthops_dead(device.name, dead=True, gone=True)
        self._layer.local.remove_where(lambda route: route.dev == device.name)

    def rename_device(self, old: str, new: str) -> None:
        """Addresses and routes follow a device's new name."""
        if old in self._addrs:
            self._addrs[new] = [replace(addr, dev=new) for addr in self._addrs.pop(old)]
        for fib in self._layer.tables().values():
            for route in fib.remove_where(lambda route: route.dev == old):
                fib.insert(replace(route, dev=new))
            for route in [route for route in fib if route.nexthops]:
                hops = tuple(
                    replace(hop, dev=new) if hop.dev == old else hop for hop in route.nexthops
                )
                fib.exchange(route, replace(route, nexthops=hops))

    # -- routes ----------------------------------------------------------------------------------

    def route_add(self, route: Route, *, mode: str) -> None:
        """``ip route add|replace|append|prepend|change``; UsageError with the real text."""
        route = self._checked(route)
        fib = self._table_for(route)
        same = [each for each in fib.at(route.dst) if each.metric == route.metric]
        if same and mode == "add":
            raise UsageError("RTNETLINK answers: File exists")
        if not same and mode == "change":
            raise UsageError("RTNETLINK answers: No such file or directory")
        if len(fib) >= MAX_ROUTES:
            raise UsageError("RTNETLINK answers: Cannot allocate memory")
        if same and mode in ("replace", "change"):
            # fib_table_insert replaces the first of the same prefix and metric.
            fib.remove(same[0])
            fib.insert(route, first=True)
        else:
            if route in same:
                raise UsageError("RTNETLINK answers: File exists")
            fib.insert(route, first=mode == "prepend")
        self._ns.kernel.invalidate_flows()

    def _table_for(self, route: Route) -> Fib:
        is_plain = route.table == "main" and route.type is not RouteType.THROW
        return self._layer.main if is_plain else self._layer.routing_policy().table(route.table)

    def _with_nexthops(self, route: Route) -> Route:
        """Check each next hop like a separate route; one alone makes no multipath route."""
        if len(route.nexthops) > MAX_NEXTHOPS:
            raise UsageError("RTNETLINK answers: Invalid argument")
        hops = []
        for hop in route.nexthops:
            if not 1 <= hop.weight <= 256:
                raise UsageError("Error: Invalid rtnh_hops.")
            single = replace(
                route, dev=hop.dev, gateway=hop.gateway, onlink=hop.onlink, nexthops=()
            )
            single = self._checked(single)
            hops.append(NextHop(single.dev, single.gateway, hop.weight, single.onlink))
        if len(hops) == 1:
            only = hops[0]
            return replace(
                route, dev=only.dev, gateway=only.gateway, onlink=only.onlink, nexthops=()
            )
        return replace(route, dev="", gateway=None, onlink=False, nexthops=tuple(hops))

    def route_del(self, route: Route) -> None:
        """``ip route del``: the first that has the given fields; UsageError if there is none."""
        fib = self._layer.tables().get(route.table)
        if fib is None:
            raise UsageError("Error: FIB table does not exist.")
        for each in fib.at(route.dst):
            if (
                (not route.dev or each.dev == route.dev)
                and (route.gateway is None or _first_gateway(each) == route.gateway)
                and (not route.metric or each.metric == route.metric)
                and (route.type is RouteType.UNICAST or each.type is route.type)
                and route.scope in ("", each.effective_scope)
                and route.mtu in (0, each.mtu)
                and (route.src is None or each.src == route.src)
                and (route.protocol == "boot" or each.protocol == route.protocol)
                and (not route.nexthops or _same_nexthops(route.nexthops, each.nexthops))
            ):
                fib.remove(each)
                self._ns.kernel.invalidate_flows()
                return
        raise UsageError("RTNETLINK answers: No such process")


def _first_gateway(route: Route) -> int | None:
    return route.nexthops[0].gateway if route.nexthops else route.gateway


def _same_nexthops(given: tuple[NextHop, ...], present: tuple[NextHop, ...]) -> bool:
    """fib_nh_match: the given next hops are the route's, in order; a device may be left out."""
    return len(given) == len(present) and all(
        a.gateway == b.gateway and a.dev in ("", b.dev) for a, b in zip(given, present, strict=True)
    )
