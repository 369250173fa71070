"""ICMP redirects: a router notifies a host of a better gateway on its link (net/ipv4/route.c).

A namespace imports this module when it first forwards a packet back out of the device that it
arrived by, or receives a redirect.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.stack.hooks import AddressType
from podwire.emulator.net.stack.netfilter.conntrack.connection import NAT_MASK
from podwire.emulator.net.wire import icmpv4

if TYPE_CHECKING:
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Packet
    from podwire.emulator.net.stack.timers import Timer

# net.ipv4.route.redirect_number, redirect_load and redirect_silence: a host gets nine redirects at
# doubling intervals, and then none until it has caused none for a while.
MAX_IN_A_ROW: Final = 9
LOAD_S: Final = 0.02
SILENCE_S: Final = 20.48
EXPIRES_S: Final = 300.0  # net.ipv4.route.gc_timeout
# Hosts and destinations that are remembered; beyond it the oldest is forgotten.
MAX_ENTRIES: Final = 2048


class Redirect(NamedTuple):
    """Packets that the route sends to ``old`` go to ``new`` instead."""

    old: int
    new: int
    expires_at: float


class Redirects:
    """The redirects that a namespace has sent and accepted."""

    def __init__(self, ns: NetNs) -> None:
        self._ns = ns
        # By host: the number of redirects in a row, and the time of the last.
        self._sent: dict[int, tuple[int, float]] = {}
        self._accepted: dict[int, Redirect] = {}
        self._timer: Timer | None = None

    def _settings(self, name: str, dev: str) -> list[int]:
        return [self._ns.sysctl.get(f"net.ipv4.conf.{each}.{name}", 1) for each in ("all", dev)]

    def send(self, packet: Packet, route: Route) -> None:
        """Notify the on-link source of a packet that leaves by the device it came in by."""
        ns, src = self._ns, packet.src
        # nf_nat would drop a redirect about a translated connection.
        is_translated = packet.ct is not None and packet.ct.status & NAT_MASK
        if is_translated or not any(self._settings("send_redirects", route.dev)):
            return
        back = ns.route_input(src, packet.dst, route.dev)
        if back is None or back.dev != route.dev or back.gateway is not None:
            return
        is_shared = any(self._settings("shared_media", route.dev))
        if not is_shared and not self._is_on_link(route.dev, src, route.gateway or src):
            return
        if self._is_due(src):
            if packet.flow is not None:
                packet.flow.cacheable = False
            ns.icmp.send_redirect(packet, packet.dst if route.gateway is None else route.gateway)

    def _is_on_link(self, dev: str, one: int, other: int) -> bool:
        return self._ns.arp.is_on_link(self._ns.device(dev), one, other)

    def _is_trusted(self, dev: str, old: int, new: int) -> bool:
        """Without shared_media, a gateway must be on link; if secure, also a default gateway."""
        if any(self._settings("shared_media", dev)):
            return True
        if not self._is_on_link(dev, old, new):
            return False
        return not any(self._settings("secure_redirects", dev)) or any(
            route.dst.length == 0 and route.dev == dev and route.gateway == new
            for table in self._ns.tables().values()
            for route in table
        )

    def _is_due(self, host: int) -> bool:
        now = self._ns.kernel.clock()
        count, last_at = self._sent.get(host, (0, now))
        if now > last_at + SILENCE_S:
            count = 0
        if 0 < count < MAX_IN_A_ROW and now <= last_at + LOAD_S * 2**count:
            return False
        if host not in self._sent and len(self._sent) >= MAX_ENTRIES:
            del self._sent[next(iter(self._sent))]
        self._sent[host] = (min(count + 1, MAX_IN_A_ROW), now)
        return count < MAX_IN_A_ROW

    def receive(self, packet: Packet, quoted: Packet) -> None:
        """Accept a redirect from the gateway that is in use (__ip_do_redirect)."""
        ns, dst = self._ns, quoted.dst
        route = ns.route_output(dst, src=quoted.src)
        if route is None or route.gateway is None or self.gateway(dst, route.gateway) != packet.src:
            return
        new = icmpv4.gateway_of(packet.data, packet.header_len)
        settings = self._settings("accept_redirects", packet.in_dev)
        is_allowed = all(settings) if ns.forwards(packet.in_dev) else any(settings)
        if not is_allowed or new == packet.src or ns.address_type(new) is not AddressType.UNICAST:
            return
        if not self._is_trusted(packet.in_dev, packet.src, new):
            return
        if dst not in self._accepted and len(self._accepted) >= MAX_ENTRIES:
            del self._accepted[next(iter(self._accepted))]
        expires_at = ns.kernel.clock() + EXPIRES_S
        self._accepted[dst] = Redirect(route.gateway, new, expires_at)
        if self._timer is None:
            self._timer = ns.kernel.timers.at(expires_at, self._expire)
        ns.kernel.invalidate_flows()

    def _expire(self) -> None:
        kernel = self._ns.kernel
        now = kernel.clock()
        self._accepted = {
            dst: each for dst, each in self._accepted.items() if each.expires_at > now
        }
        times = [each.expires_at for each in self._accepted.values()]
        self._timer = kernel.timers.at(min(times), self._expire) if times else None
        kernel.invalidate_flows()

    def find(self, dst: int, gateway: int | None) -> Redirect | None:
        """The redirect in force for packets to ``dst`` that are routed by ``gateway``."""
        found = self._accepted.get(dst)
        return found if found is not None and found.old == gateway else None

    def gateway(self, dst: int, gateway: int) -> int:
        """The gateway to use in place of the route's."""
        found = self.find(dst, gateway)
        return gateway if found is None else found.new

    def destinations(self) -> list[int]:
        """The destinations with a redirect in force."""
        return list(self._accepted)

    def flush(self) -> None:
        """Forget the accepted redirects."""
        self._accepted.clear()
