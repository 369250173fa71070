"""The settings of a namespace by dotted name (devinet.c, addrconf.c, neighbour.c, route.c).

Only settings that were changed are stored, the others have the kernel's default, so that a
namespace of many devices costs nothing.  A device starts with the settings of ``default``, as in
Linux.

Every setting has its effect or is in ``NOT_EMULATED``.
tests/unit/emulator/net/sysctl/test_effects.py sets each of the others and observes the packets.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.netfilter.conntrack import settings as conntrack

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.settings import SocketSettings

IP_FORWARD: Final = "net.ipv4.ip_forward"
UNPRIVILEGED_PORT_START: Final = "net.ipv4.ip_unprivileged_port_start"
# Settings a namespace has once, with their defaults.
GLOBAL: Final = {
    "net.core.somaxconn": 4096,
    "net.ipv4.fib_multipath_hash_policy": 0,
    "net.ipv4.icmp_echo_ignore_all": 0,
    "net.ipv4.icmp_echo_ignore_broadcasts": 1,
    "net.ipv4.ip_default_ttl": 64,
    IP_FORWARD: 0,
    UNPRIVILEGED_PORT_START: 1024,
    "net.ipv4.tcp_fin_timeout": 60,
    "net.ipv4.tcp_keepalive_intvl": 75,
    "net.ipv4.tcp_keepalive_probes": 9,
    "net.ipv4.tcp_keepalive_time": 7200,
    "net.ipv4.tcp_mtu_probing": 0,
    "net.ipv4.tcp_retries2": 15,
    "net.ipv4.tcp_syn_retries": 6,
    "net.ipv4.tcp_synack_retries": 5,
    "net.ipv4.tcp_syncookies": 1,
    "net.ipv4.tcp_tw_reuse": 2,
    "net.ipv6.bindv6only": 0,
    "net.ipv6.fib_multipath_hash_policy": 0,
    "net.ipv6.icmp.echo_ignore_all": 0,
    conntrack.BUCKETS: conntrack.DEFAULT_BUCKETS,
    conntrack.COUNT: 0,  # computed when it is read
    conntrack.MAX: conntrack.DEFAULT_MAX,
    conntrack.TCP_BE_LIBERAL: 0,
    conntrack.TCP_LOOSE: 1,
    **conntrack.TIMEOUTS,
}
PORT_RANGE: Final = "net.ipv4.ip_local_port_range"
RESERVED_PORTS: Final = "net.ipv4.ip_local_reserved_ports"
PING_GROUP_RANGE: Final = "net.ipv4.ping_group_range"
TCP_RMEM: Final = "net.ipv4.tcp_rmem"
TCP_WMEM: Final = "net.ipv4.tcp_wmem"
# Settings that are several numbers.
VECTORS: Final[dict[str, tuple[int, ...]]] = {
    PORT_RANGE: (32768, 60999),
    RESERVED_PORTS: (),
    PING_GROUP_RANGE: (1, 0),
    TCP_RMEM: (4096, 131072, 6291456),
    TCP_WMEM: (4096, 16384, 4194304),
}
GC_THRESH1: Final = "net.ipv4.neigh.default.gc_thresh1"
GC_THRESH2: Final = "net.ipv4.neigh.default.gc_thresh2"
GC_THRESH3: Final = "net.ipv4.neigh.default.gc_thresh3"
# Settings that only the root namespace has; they apply to all namespaces.
ROOT_ONLY: Final = {GC_THRESH1: 128, GC_THRESH2: 512, GC_THRESH3: 1024, conntrack.LOG_ALL_NETNS: 0}
# net.ipv4.conf.DEVICE.*, for ``all`` and ``default`` too.
CONF: Final = {
    "accept_local": 0,
    "accept_redirects": 1,
    "accept_source_route": 1,
    "arp_accept": 0,
    "arp_announce": 0,
    "arp_filter": 0,
    "arp_ignore": 0,
    "arp_notify": 0,
    "forwarding": 0,
    "log_martians": 0,
    "medium_id": 0,
    "proxy_arp": 0,
    "proxy_arp_pvlan": 0,
    "route_localnet": 0,
    "rp_filter": 0,
    "secure_redirects": 1,
    "send_redirects": 1,
    "shared_media": 1,
    "src_valid_mark": 0,
}
# net.ipv6.conf.DEVICE.*, for ``all`` and ``default`` too; ``ipv6_conf`` has the exceptions.
IPV6_CONF: Final = {
    "accept_dad": 1,
    "accept_ra": 0,
    "dad_transmits": 1,
    "disable_ipv6": 0,
    "forwarding": 0,
    "hop_limit": 64,
    "proxy_ndp": 0,
}
# net.ipv{4,6}.neigh.DEVICE.*, for IPv4's ``default`` too.  proxy_delay is in units of 10 ms.
NEIGH: Final = {
    "base_reachable_time_ms": 30000,
    "delay_first_probe_time": 5,
    "gc_stale_time": 60,
    "mcast_solicit": 3,
    "proxy_delay": 80,
    "proxy_qlen": 64,
    "retrans_time_ms": 1000,
    "ucast_solicit": 3,
    "unres_qlen": 101,
    "unres_qlen_bytes": 212992,
}
# Settings that can be read, but are neither listed nor writable; a device's by their last word.
NOT_EMULATED: Final = frozenset(
    {
        "accept_ra",
        "accept_source_route",
        "net.ipv4.conf.all.medium_id",
        "net.ipv6.conf.all.dad_transmits",
        "net.ipv6.conf.all.hop_limit",
        "unres_qlen_bytes",
    }
)
_ALL_FORWARDING: Final = "net.ipv4.conf.all.forwarding"
_CONF: Final = "net.ipv4.conf."
_NEIGH: Final = "net.ipv4.neigh."
_IPV6_CONF: Final = "net.ipv6.conf."
# The settings of devices: their prefix, their defaults, and the names that are not devices.
_GROUPS: Final[tuple[tuple[str, dict[str, int], tuple[str, ...]], ...]] = (
    (_CONF, CONF, ("all", "default")),
    (_NEIGH, NEIGH, ("default",)),
    (_IPV6_CONF, IPV6_CONF, ("all", "default")),
    ("net.ipv6.neigh.", NEIGH, ()),
)
# The beginning and the end of the name of each setting that a device has.
_OF_DEVICE: Final = tuple((prefix, f".{key}") for prefix, known, _ in _GROUPS for key in known)


def _apply(sockets: SocketSettings, name: str, value: int) -> None:
    """Pass a setting on to the sockets, if it is one of theirs."""
    if name == "net.core.somaxconn":
        sockets.somaxconn = value
    elif name == UNPRIVILEGED_PORT_START:
        sockets.unprivileged_port_start = value
    elif name == "net.ipv4.tcp_fin_timeout":
        sockets.fin_timeout_s = value
    elif name == "net.ipv4.tcp_keepalive_intvl":
        sockets.keepalive_interval_s = value
    elif name == "net.ipv4.tcp_keepalive_probes":
        sockets.keepalive_probes = value
    elif name == "net.ipv4.tcp_keepalive_time":
        sockets.keepalive_time_s = value
    elif name == "net.ipv4.tcp_retries2":
        sockets.retries2 = value
    elif name == "net.ipv4.tcp_syn_retries":
        sockets.syn_retries = value
    elif name == "net.ipv4.tcp_synack_retries":
        sockets.synack_retries = value
    elif name == "net.ipv4.tcp_tw_reuse":
        sockets.tw_reuse = value
    elif name == "net.ipv4.ip_default_ttl":
        sockets.default_ttl = value
    elif name == "net.ipv4.tcp_mtu_probing":
        sockets.mtu_probing = value
    elif name == "net.ipv4.tcp_syncookies":
        sockets.syncookies = value
    elif name == "net.ipv6.bindv6only":
        sockets.bindv6only = value


def reconfigures_devices(name: str) -> bool:
    """Return whether writing a setting can add or remove addresses and routes."""
    return name.startswith(_IPV6_CONF) and name.endswith((".disable_ipv6", ".forwarding"))


class Sysctl(dict[str, int]):
    """The settings that were changed; each change voids the cached flows."""

    def __init__(self, ns: NetNs) -> None:
        super().__init__()
        self._ns = ns
        # False while no device answers or learns ARP for other hosts; each message checks it.
        self.has_arp_settings = False
        # Likewise False until a net.ipv4.conf setting, a hop_limit or a ``default`` is written.
        self.has_ipv4_conf = False
        self.has_hop_limits = False
        self._has_defaults = False
        self._vectors: dict[str, tuple[int, ...]] = {}
        # For each setting that a user has overridden: the value of the kernel or a daemon, and the
        # user's, both as text.
        self.overrides: dict[str, tuple[str, str]] | None = None

    def __setitem__(self, name: str, value: int) -> None:
        if name == _ALL_FORWARDING:
            name = IP_FORWARD
        if name == IP_FORWARD and value != self.get(name, 0):
            # A change applies to every device (inet_forward_change).
            for each in [each for each in self if each.endswith(".forwarding")]:
                if each.startswith(_CONF):
                    self.pop(each)
            super().__setitem__("net.ipv4.conf.all.accept_redirects", int(not value))
        super().__setitem__(name, value)
        _apply(self._ns.sockets.settings, name, value)
        if name not in GLOBAL:
            self._device_setting_changed(name, value)
        self._ns.kernel.invalidate_flows()

    def _device_setting_changed(self, name: str, value: int) -> None:
        self.has_arp_settings |= name.endswith((".proxy_arp", ".proxy_arp_pvlan", ".arp_accept"))
        self.has_ipv4_conf |= name.startswith(_CONF)
        self.has_hop_limits |= name.endswith(".hop_limit")
        self._has_defaults |= ".default." in name and name not in ROOT_ONLY
        if reconfigures_devices(name):
            self._ns.kernel.may_have_ipv6 = True
            self._apply_to_devices(name, value)

    def _apply_to_devices(self, name: str, value: int) -> None:
        """For these two IPv6 settings, ``all`` overwrites ``default`` and every device."""
        links = self._ns.link_table
        dev, _, key = name.removeprefix(_IPV6_CONF).rpartition(".")
        if dev == "all":
            self._has_defaults = True
            for each in ("default", *links.by_name):
                super().__setitem__(f"{_IPV6_CONF}{each}.{key}", value)
        for device in links.sorted():
            if dev in ("all", device.name):
                links.update_ipv6(device)

    def ipv6_conf(self, dev: str, key: str) -> int:
        """net.ipv6.conf.DEV.KEY; ``dev`` may be ``all`` or ``default``."""
        value = self.get(f"{_IPV6_CONF}{dev}.{key}")
        if value is not None:
            return value
        if key == "disable_ipv6":
            return int(dev != "lo" and not self._ns.kernel.ipv6)
        if key == "accept_dad" and dev in ("all", "lo"):
            return 0 if dev == "all" else -1
        return IPV6_CONF[key]

    def note_override(self, name: str, before: str, after: str) -> None:
        """Record that the value of a setting is now a user's."""
        overrides = self.overrides = self.overrides or {}
        wanted, written = overrides.pop(name, (before, before))
        # A daemon has written the setting since.
        wanted = wanted if written == before else before
        if wanted != after:
            overrides[name] = wanted, after

    def vector(self, name: str) -> tuple[int, ...]:
        """The value of one of ``VECTORS``."""
        return self._vectors.get(name, VECTORS[name])

    def set_vector(self, name: str, value: tuple[int, ...]) -> None:
        """Change one of ``VECTORS``."""
        self._vectors[name] = value
        sockets = self._ns.sockets.settings
        if name == PORT_RANGE:
            sockets.port_range = (value[0], value[1])
        elif name == RESERVED_PORTS:
            sockets.reserved_ports = frozenset(value)
        elif name == PING_GROUP_RANGE:
            sockets.ping_groups = (value[0], value[1])
        elif name == TCP_RMEM:
            sockets.set_receive_buffer(value[1], value[2])
        elif name == TCP_WMEM:
            sockets.set_send_buffer(value[1], value[2])

    def read(self, name: str, devices: Iterable[str]) -> int | None:
        """The value in force; None if a namespace with these devices has no such setting."""
        if name in self:
            return self[name]
        if name in GLOBAL:
            return GLOBAL[name]
        for prefix, known, special in _GROUPS:
            if name.startswith(prefix):
                dev, _, key = name[len(prefix) :].rpartition(".")
                if key not in known or (dev not in special and dev not in devices):
                    return None
                if prefix == _IPV6_CONF:
                    return self.ipv6_conf(dev, key)
                if key == "forwarding":
                    return self.get(IP_FORWARD, 0)
                return known[key]
        return None

    def names(self, devices: Iterable[str]) -> list[str]:
        """Every emulated setting of a namespace with these devices, sorted."""
        every = dict.fromkeys((*self, *VECTORS, *GLOBAL))
        for prefix, known, special in _GROUPS:
            for dev in (*special, *devices):
                every |= dict.fromkeys(f"{prefix}{dev}.{key}" for key in known)
        return sorted(
            name for name in every if NOT_EMULATED.isdisjoint((name, name.rpartition(".")[2]))
        )

    def device_added(self, dev: str) -> None:
        """A device starts with the settings of ``default`` (inetdev_init)."""
        if not self._has_defaults:
            return
        for prefix, key in _OF_DEVICE:
            if (value := self.get(f"{prefix}default{key}")) is not None:
                super().__setitem__(f"{prefix}{dev}{key}", value)

    def device_removed(self, dev: str) -> None:
        """A device's settings go with it."""
        for prefix, key in _OF_DEVICE:
            self.pop(f"{prefix}{dev}{key}", None)
            if self.overrides:
                self.overrides.pop(f"{prefix}{dev}{key}", None)

    def device_renamed(self, old: str, new: str) -> None:
        """A device keeps its settings under its new name."""
        for prefix, key in _OF_DEVICE:
            if (value := self.pop(f"{prefix}{old}{key}", None)) is not None:
                super().__setitem__(f"{prefix}{new}{key}", value)
