"""The settings of Calico: the fields of ``network`` in the cluster file, and their checks."""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, ClassVar, Final, NamedTuple, Self

from podwire.agents.calico.resources.net import bird_name
from podwire.agents.pod_network import Network, Ports, require_subnets
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import prefix_or_none
from podwire.emulator.net.wire import vxlan

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.spec.fields import Fields
    from podwire.emulator.spec.rack import Rack

_MILLISECONDS: Final = re.compile(r"([0-9]{1,5})ms")
# With shorter intervals, late timers on a busy host would make live peers look dead.
MIN_BFD_MS: Final = 10
MAX_BFD_MS: Final = 60_000
# IPPool.spec.ipipMode and vxlanMode.
MODES: Final = ("Always", "CrossSubnet", "Never")
# A private AS number (RFC 6996), the default of every Calico cluster.
DEFAULT_AS_NUMBER: Final = 64512
MAX_AS_NUMBER: Final = (1 << 32) - 1
# One end of a BGP session; a rough figure from clusters of 17 and 30 nodes.
SESSION_BYTES: Final = 24_000
# Instead of BGP's port 179, which needs privileges; the cluster file may set 179.
BGP_PORT: Final = 1790
# Calico's default for IPv6: 64 addresses, like a /26.
BLOCK_SIZE6: Final = 122
# For one hop (RFC 5881) and for several (RFC 5883).
BFD_PORTS: Final = (3784, 4784)
# BIRD's hold time, which Calico keeps, and the range of an OPEN message (RFC 4271, section 4.2).
HOLD_S: Final = 240
HOLD_RANGE_S: Final = (3, 65535)


class BfdSettings(NamedTuple):
    """BFD with every BGP peer: seconds between packets, and how many may be lost in a row.

    ``graceful`` keeps the routes of a peer that is down, for its graceful restart.
    """

    interval_s: float
    multiplier: int
    graceful: bool = False


class FirstPool(NamedTuple):
    """The settings of an IPPool that calico-node creates in a new cluster."""

    cidr: Prefix
    block_size: int
    ipip_mode: str
    vxlan_mode: str
    nat_outgoing: bool
    node_selector: str = "all()"
    disable_bgp_export: bool = False


@dataclass(frozen=True)
class CalicoNetworkSettings(Network):
    """Settings of the first IPPool and of the BGPConfiguration, named as in Calico's resources.

    ``bfd`` None: no BFD.  ``bmp`` is the host and port of a BMP collector that all nodes report to,
    or None.  ``mrt_messages`` records all BGP messages in a file.  ``bird_dialect`` is the version
    of BIRD whose output format bird.ctl uses: 1 for 1.6, which Calico's own tools require, or 2.
    ``autodetection`` is IP_AUTODETECTION_METHOD.  With ``as_per_rack``, each node is in its rack's
    AS and peers with the rack's routers.  ``given`` are the pool's fields that the file sets.
    """

    default_pod_cidr: ClassVar[str] = "192.168.0.0/16"
    families: ClassVar[tuple[int, ...]] = (4, 6)
    expiry_field: ClassVar[str] = "holdTime"
    stored_state: ClassVar[str] = (
        "Calico's resources are created from it only once; edit them with 'podwire calicoctl'"
    )
    field_descriptions: ClassVar[Mapping[str, str]] = {
        "podCIDR": "The range of the first IPPool of each IP family.",
        "blockSize": "The prefix length of the nodes' IPv4 address blocks. IPv6 blocks are /122.",
        "vxlanMode": "When the pools use VXLAN. A pool uses either VXLAN or IP in IP.",
        "ipipMode": (
            "When the IPv4 pool uses IP in IP. The default is `Never` with VXLAN or `racks`."
        ),
        "natOutgoing": (
            "Masquerade IPv4 packets from pods to addresses outside the pools. With "
            "`ipFamily: ipv6`, it applies to IPv6 and is off by default."
        ),
        "reservedCIDRs": "Addresses and ranges that only pods that request them get.",
        "maxBlocksPerHost": "A node's limit of blocks, instead of 20. It sets strict affinity.",
        "asNumber": "The AS number of the nodes. With `racks`, it needs `ipipMode` or `vxlanMode`.",
        "nodeToNodeMesh": (
            "Peer every node with every other node over BGP. With `racks`, it is off by default "
            "unless `ipipMode` or `vxlanMode` is set."
        ),
        "ipAutodetectionMethod": (
            "`IP_AUTODETECTION_METHOD`, which selects a node's address: `first-found` (the "
            "default; it starts at the last interface), `kubernetes-internal-ip`, "
            "`can-reach=ADDRESS`, `interface=REGEX`, `skip-interface=REGEX` or `cidr=CIDR`."
        ),
        "bgpPort": (
            "The host port of the BGP speakers; those for IPv6 use the next port. The standard "
            "port 179 needs privileges."
        ),
        "holdTime": (
            "The BGP hold time that nodes offer, at least `3s`. A session closes when its peer has "
            "been silent for the shorter of the two offers."
        ),
        "gracefulBoot": (
            "Boot in graceful restart, as Calico does: while a BGP peer is down, a new or rebooted "
            "node installs and announces no routes for up to four minutes."
        ),
        "bfd": (
            "Run BFD with every BGP peer. It is off by default; with `bfd: {}` a failed peer is "
            "detected in 0.3 s."
        ),
        "bfd.interval": "The time between BFD packets, from `10ms` to `60000ms`.",
        "bfd.multiplier": "The number of consecutive lost packets after which a peer is down.",
        "bfd.graceful": "Keep the routes of a peer that is down, for its graceful restart.",
        "bmp": "A BMP collector (RFC 7854) that every node reports to, such as `127.0.0.1:11019`.",
        "mrtMessages": (
            "Record all BGP messages in `/var/log/calico/bird/messages.mrt` on each node."
        ),
        "birdDialect": "The output format of the control socket: 1 for BIRD 1.6, 2 for BIRD 2.",
    }

    block_size: int
    ipip_mode: str
    vxlan_mode: str
    nat_outgoing: bool
    as_number: int
    mesh: bool
    bgp_port: int
    bfd: BfdSettings | None = None
    bmp: tuple[str, int] | None = None
    mrt_messages: bool = False
    bird_dialect: int = 1
    autodetection: str = ""
    as_per_rack: bool = False
    # The cluster file's reservedCIDRs, and its maxBlocksPerHost or 0 for Calico's default.
    reserved: tuple[str, ...] = ()
    max_blocks: int = 0
    hold_s: int = HOLD_S
    graceful_boot: bool = field(default=False, compare=False, kw_only=True)
    given: frozenset[str] = field(default=frozenset(), compare=False)
    # Where the speakers listen instead of ``bgp_port``, which stays that of routers on the host.
    moved_bgp_port: int | None = field(default=None, compare=False)

    @classmethod
    def read(cls, fields: Fields, pod_cidr: Prefix) -> Self:
        """Read the fields of an IPPool, of a BGPConfiguration, and those for monitoring BGP."""
        # A pool's limits: libcalico-go, lib/clientv3/ippool.go.
        block_size = fields.number("blockSize", 26, 20, 32)
        if pod_cidr.length > block_size:
            raise _too_small(pod_cidr, block_size)
        vxlan_mode = fields.choice("vxlanMode", "Never", MODES)
        ipip_default = "Always" if vxlan_mode == "Never" else "Never"
        ipip_mode = fields.choice("ipipMode", ipip_default, MODES)
        if "Never" not in (ipip_mode, vxlan_mode):
            raise UsageError("network.vxlanMode: a pool can use IPIP or VXLAN, not both")
        return cls(
            pod_cidr,
            block_size,
            ipip_mode,
            vxlan_mode,
            fields.boolean("natOutgoing", True),
            fields.number("asNumber", DEFAULT_AS_NUMBER, 1, MAX_AS_NUMBER),
            fields.boolean("nodeToNodeMesh", True),
            fields.number("bgpPort", BGP_PORT, 1, 65535),
            _bfd(fields.mapping("bfd")),
            _collector(fields.text("bmp", "")),
            fields.boolean("mrtMessages", False),
            fields.number("birdDialect", 1, 1, 2),
            _autodetection(fields),
            reserved=_reserved(fields),
            max_blocks=fields.number("maxBlocksPerHost", 0, 0),
            hold_s=fields.whole_seconds("holdTime", HOLD_S, *HOLD_RANGE_S),
            graceful_boot=fields.boolean("gracefulBoot", False),
            given=frozenset(
                name
                for name in ("blockSize", "ipipMode", "natOutgoing", "bgpPort")
                if name in fields
            ),
        )

    def with_ipv6(self, pod_cidr6: Prefix, ip_families: tuple[int, ...]) -> Self:
        """Add the second pool; raises UsageError for settings that IPv6 cannot have."""
        if pod_cidr6.length > BLOCK_SIZE6:
            raise _too_small(pod_cidr6, BLOCK_SIZE6)
        if self.bgp_port == 65535:
            raise UsageError("network.bgpPort: must be below 65535, as bird6 uses the next port")
        both = super().with_ipv6(pod_cidr6, ip_families)
        if 4 in ip_families:
            return both
        if "blockSize" in self.given:
            raise UsageError("network.blockSize: applies only to IPv4; IPv6 blocks are /122")
        if "ipipMode" in self.given and self.ipip_mode != "Never":
            raise UsageError("network.ipipMode: there is no IP in IP for IPv6; use vxlanMode")
        return replace(both, ipip_mode="Never")

    @property
    def pools(self) -> tuple[FirstPool, ...]:
        """The first IPPool of each of the cluster's families."""
        pools = []
        if 4 in self.ip_families:
            pools.append(
                FirstPool(
                    self.pod_cidr,
                    self.block_size,
                    self.ipip_mode,
                    self.vxlan_mode,
                    self.nat_outgoing,
                )
            )
        if self.pod_cidr6 is not None:
            masquerades = not pools and self.nat_outgoing and "natOutgoing" in self.given
            pools.append(
                FirstPool(self.pod_cidr6, BLOCK_SIZE6, "Never", self.vxlan_mode, masquerades)
            )
        return tuple(pools)

    @property
    def has_default_pools(self) -> bool:
        """Whether the cluster file leaves the pools as they are, except for their ranges."""
        is_given = bool(self.given & {"blockSize", "ipipMode", "natOutgoing"})
        return not (is_given or self.as_per_rack or self.vxlan_mode != "Never")

    @property
    def bgp_configuration(self) -> dict[str, Any]:
        """The fields of the default BGPConfiguration that differ from Calico's defaults."""
        spec: dict[str, Any] = {}
        if self.as_number != DEFAULT_AS_NUMBER:
            spec["asNumber"] = self.as_number
        if not self.mesh:
            spec["nodeToNodeMeshEnabled"] = False
        return spec

    def in_racks(self, fields: Fields, racks: Sequence[Rack]) -> Self:
        """Use the design "AS per rack", unless the file chooses an encapsulation."""
        dual = next((rack for rack in racks if rack.routers > 1), None)
        if named := next((name for name in ("ipipMode", "vxlanMode") if name in fields), None):
            if dual is not None:
                raise UsageError(
                    f"network.{named}: with racks[{dual.number}].routers: 2, nodes must peer with "
                    f"their racks' routers; remove {named}"
                )
            return self
        if "asNumber" in fields:
            raise UsageError(
                "network.asNumber: each node is in the AS of its rack; set routers[].as for the "
                "rack's router, or set network.ipipMode to keep all nodes in one AS"
            )
        return replace(
            self,
            ipip_mode="Never",
            mesh=self.mesh and "nodeToNodeMesh" in fields,
            autodetection=self.autodetection or ("" if dual is None else "kubernetes-internal-ip"),
            as_per_rack=True,
        )

    def stored_fields(self) -> Mapping[str, object]:
        """Return the fields kept in the pools, BGPConfiguration, IPReservation and IPAMConfig."""
        return {
            "blockSize": self.block_size,
            "vxlanMode": self.vxlan_mode,
            "ipipMode": self.ipip_mode,
            "natOutgoing": self.nat_outgoing,
            "asNumber": self.as_number,
            "nodeToNodeMesh": self.mesh,
            "reservedCIDRs": [*self.reserved],
            "maxBlocksPerHost": self.max_blocks,
        }

    def check_capacity(self, nodes: int) -> None:
        """Raise UsageError if a pool has fewer blocks than the cluster has nodes."""
        for pool in self.pools:
            field = "blockSize" if pool.cidr.version == 4 else ""
            require_subnets(pool.cidr, pool.block_size, nodes, what="blocks", field=field)

    def mesh_bytes(self, nodes: int) -> int:
        """Estimate the memory of the sessions of a full mesh."""
        return nodes * (nodes - 1) * len(self.ip_families) * SESSION_BYTES if self.mesh else 0

    @property
    def ports(self) -> Ports:
        """The ports of VXLAN, BGP and BFD; Calico's VXLAN uses IANA's port, not that of Linux."""
        tunnels = self.vxlan_mode != "Never"
        bfd = () if self.bfd is None else BFD_PORTS
        bgp = self.bgp_port if self.moved_bgp_port is None else self.moved_bgp_port
        return Ports(vxlan.PORT_IANA if tunnels else vxlan.PORT_LINUX, bgp, bfd)

    def with_bgp_port(self, port: int) -> Self:
        """See ``Network``."""
        return self if "bgpPort" in self.given else replace(self, moved_bgp_port=port)

    def bfd_settings(self) -> tuple[float, int] | None:
        """Return the interval and multiplier of ``network.bfd``, which applies to routers too."""
        return None if self.bfd is None else (self.bfd.interval_s, self.bfd.multiplier)


def bird_ctl(control_socket: Path, version: int = 4) -> Path:
    """The path of BIRD's control socket, in the folder of the node's own."""
    return control_socket.with_suffix(f".{bird_name(version)}.ctl")


def _too_small(pod_cidr: Prefix, block_size: int) -> UsageError:
    return UsageError(
        f"network.podCIDR: {pod_cidr} is too small; a pool must hold at least one block "
        f"of /{block_size}"
    )


def _autodetection(fields: Fields) -> str:
    if text := fields.text("ipAutodetectionMethod", ""):
        from podwire.agents.calico.core.autodetection import parse_method

        try:
            parse_method(text)
        except UsageError as error:
            raise UsageError(f"network.ipAutodetectionMethod: {error}") from None
    return text


def _reserved(fields: Fields) -> tuple[str, ...]:
    listed = fields.get("reservedCIDRs", [])
    fields.declare("reservedCIDRs", type="array", items={"type": "string"})
    if not isinstance(listed, list) or not all(prefix_or_none(str(each)) for each in listed):
        raise UsageError("network.reservedCIDRs: expected a list of addresses and prefixes")
    return tuple(listed)


def _bfd(fields: Fields | None) -> BfdSettings | None:
    if fields is None:
        return None
    text = fields.text("interval", "100ms")
    fields.declare("interval", pattern=_MILLISECONDS.pattern)
    match = _MILLISECONDS.fullmatch(text)
    if match is None or not MIN_BFD_MS <= int(match.group(1)) <= MAX_BFD_MS:
        raise UsageError(
            f"network.bfd.interval: must be between {MIN_BFD_MS}ms and {MAX_BFD_MS}ms and written "
            f"in milliseconds, got {text!r}"
        )
    multiplier = fields.number("multiplier", 3, 1, 255)
    graceful = fields.boolean("graceful", False)
    fields.refuse_unknown()
    return BfdSettings(int(match.group(1)) / 1000, multiplier, graceful)


def _collector(text: str) -> tuple[str, int] | None:
    if not text:
        return None
    host, _, port = text.rpartition(":")
    if not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 65536:
        raise UsageError(f"network.bmp: expected the HOST:PORT of a BMP collector, got {text!r}")
    return host, int(port)
