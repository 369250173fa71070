"""The settings of flannel: the fields of ``network`` in the cluster file, and their checks."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Final, Self

from podwire.agents.flannel.core.config import default_subnet_len
from podwire.agents.flannel.core.iface_options import DEFAULT_OPTIONS, IfaceOptions
from podwire.agents.pod_network import added_policies, require_subnets, same_number
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from podwire.emulator.spec.fields import Fields
    from podwire.emulator.spec.node_ranges import NodeRange

    Reservations = tuple[tuple[int, Prefix], ...]

BACKENDS: Final = ("vxlan", "host-gw")
MAX_SUBNET_LEN: Final = 30
# flannel's subnetTTL, and the shortest lease that etcd grants.
LEASE_S: Final = 86400
MIN_LEASE_S: Final = 2


def read_reservations(
    fields: Fields, pod_cidr: Prefix, length: int
) -> tuple[tuple[int, Prefix], ...]:
    """The subnets that are kept for nodes; raises UsageError for one that flannel would not use."""
    found: dict[int, Prefix] = {}
    for address in fields.names():
        subnet = fields.prefix(address, "")
        where = fields.path(address)
        try:
            ip = parse_ip(address)
        except UsageError as error:
            raise UsageError(f"{where}: {error}") from None
        if subnet.length != length or subnet.network not in pod_cidr:
            raise UsageError(f"{where}: {subnet} is not a /{length} in {pod_cidr}")
        if subnet in found.values():
            raise UsageError(f"{where}: {subnet} is also reserved for another node")
        found[ip] = subnet
    return tuple(found.items())


def _texts(fields: Fields, name: str) -> tuple[str, ...]:
    value = fields.get(name, None)
    fields.declare(name, type=("string", "array"), items={"type": "string"})
    values = [] if value is None else value if isinstance(value, list) else [value]
    if not all(isinstance(each, str) and each for each in values):
        raise UsageError(f"{fields.path(name)}: expected a non-empty string or a list of them")
    return tuple(values)


def _iface_options(fields: Fields) -> IfaceOptions:
    names, patterns = _texts(fields, "iface"), _texts(fields, "ifaceRegex")
    for pattern in patterns:
        try:
            re.compile(pattern)
        except re.error as error:
            raise UsageError(f"{fields.path('ifaceRegex')}: {pattern!r}: {error}") from None
    if can_reach := fields.text("ifaceCanReach", ""):
        try:
            parse_ip(can_reach)
        except UsageError as error:
            raise UsageError(f"{fields.path('ifaceCanReach')}: {error}") from None
    return IfaceOptions(names, patterns, can_reach)


def _public_ips(fields: Fields) -> tuple[tuple[str, str], ...]:
    listed = fields.mapping("publicIP")
    fields.declare("publicIP", additionalProperties={"type": "string"})
    found: dict[str, str] = {}
    for name in listed.names() if listed is not None else ():
        assert listed is not None
        if (ip := format_ip(listed.ip(name, 0))) in found.values():
            raise UsageError(f"{listed.path(name)}: {ip} is also the address of another node")
        found[name] = ip
    return tuple(found.items())


@dataclass(frozen=True)
class FlannelNetworkSettings(added_policies.NetworkWithAddedPolicies):
    """flannel's settings; ``subnet_len`` is the prefix length of a node's subnet."""

    default_pod_cidr: ClassVar[str] = "10.2.0.0/16"
    families: ClassVar[tuple[int, ...]] = (4, 6)
    expiry_field: ClassVar[str] = "leaseDuration"
    stored_state: ClassVar[str] = "flannel keeps its configuration and its leases in etcd"
    field_descriptions: ClassVar[Mapping[str, str]] = {
        "podCIDR": (
            "The range from which each node leases a subnet, /28 or larger. The IPv6 default is "
            "`fd00:10:244::/56`, with a /64 for each node."
        ),
        "subnetLen": (
            "The prefix length of a node's IPv4 subnet. `podCIDR` must hold at least four "
            "subnets; if it is smaller than /22, the default divides it into four."
        ),
        "backend": "How packets reach other nodes: in a VXLAN tunnel, or by direct routes.",
        "reservations": (
            "Fixed subnets by node address, such as `{172.17.4.201: 10.2.59.0/24}`. With IPv6, the "
            "node gets the IPv6 subnet with the same number."
        ),
        "leaseDuration": (
            "The time after which a subnet's lease expires unless its node renews it, from `2s` "
            "to `24h`."
        ),
        added_policies.FIELD: added_policies.DESCRIPTION,
        "iface": (
            "`--iface`: the name or address of the interface for traffic between nodes, or a list "
            "to try in order. The default is the interface of the default route."
        ),
        "ifaceRegex": (
            "`--iface-regex`: a regular expression for the interface's address or name, or a "
            "list. It applies if `iface` matches nothing."
        ),
        "ifaceCanReach": "`--iface-can-reach`: use the interface of the route to this address.",
        "publicIP": (
            "`--public-ip` by node name, such as `{node-0: 172.24.0.11}`: the address to which "
            "other nodes send."
        ),
    }

    subnet_len: int
    backend: str
    # Node's address → the subnet that is kept for it (flannel's Documentation/reservations.md).
    reservations: Reservations = ()
    iface: IfaceOptions = DEFAULT_OPTIONS
    # Pairs of a node's name and its --public-ip.
    public_ips: tuple[tuple[str, str], ...] = ()
    lease_s: int = LEASE_S

    @classmethod
    def read(cls, fields: Fields, pod_cidr: Prefix) -> Self:
        """Read the subnets, the backend, ``networkPolicies`` and the choice of the interface."""
        subnet_len = fields.number("subnetLen", default_subnet_len(pod_cidr))
        backend = fields.text("backend", "vxlan")
        fields.declare("backend", enum=BACKENDS)
        fields.declare("subnetLen", minimum=2, maximum=MAX_SUBNET_LEN)
        if backend not in BACKENDS:
            raise UsageError(
                f"network.backend: {backend!r} is not a supported flannel backend "
                f"({', '.join(BACKENDS)})"
            )
        if pod_cidr.length > 28:
            raise UsageError(
                f"network.podCIDR: {pod_cidr} is too small; the minimum useful network prefix "
                "is /28"
            )
        if subnet_len > MAX_SUBNET_LEN:
            raise UsageError(f"network.subnetLen: {subnet_len} must be less than 31")
        if subnet_len < pod_cidr.length + 2:
            raise UsageError(
                f"network.subnetLen: {pod_cidr} must be able to accommodate at least four subnets "
                f"of /{subnet_len}"
            )
        listed = fields.mapping("reservations")
        fields.declare("reservations", additionalProperties={"type": "string"})
        reservations = () if listed is None else read_reservations(listed, pod_cidr, subnet_len)
        policies = fields.boolean(added_policies.FIELD, default=True)
        iface, public_ips = _iface_options(fields), _public_ips(fields)
        lease_s = fields.whole_seconds("leaseDuration", LEASE_S, MIN_LEASE_S, LEASE_S)
        return cls(
            pod_cidr,
            subnet_len,
            backend,
            reservations,
            iface,
            public_ips,
            lease_s,
            network_policies=policies,
        )

    def with_ipv6(self, pod_cidr6: Prefix, ip_families: tuple[int, ...]) -> Self:
        """Raise UsageError for a range that is too small, also for a reservation."""
        if pod_cidr6.length > 124:
            raise UsageError(
                f"network.podCIDR: {pod_cidr6} is too small; the minimum useful network prefix "
                "is /124"
            )
        network = super().with_ipv6(pod_cidr6, ip_families)
        for ip, subnet in self.reservations:
            if (ipv6 := network.subnet6_of(subnet)) is not None and not pod_cidr6.covers(ipv6):
                raise UsageError(
                    f"network.reservations.{format_ip(ip)}: {pod_cidr6} has no subnet with the "
                    f"number of {subnet}; use a shorter IPv6 podCIDR"
                )
        return network

    def subnet6_of(self, subnet: Prefix) -> Prefix | None:
        """Return the IPv6 subnet with the number of an IPv4 one."""
        if self.pod_cidr6 is None:
            return None
        return same_number(
            subnet, self.pod_cidr, self.pod_cidr6, default_subnet_len(self.pod_cidr6)
        )

    def reserved_subnets(self, addresses: Collection[int]) -> list[Prefix]:
        """Return the subnets that are kept for the node with these addresses."""
        found = [subnet for ip, subnet in self.reservations if ip in addresses]
        return [*found, *filter(None, map(self.subnet6_of, found))]

    def node_ranges(self) -> tuple[NodeRange, ...]:
        """Apply ``subnetLen`` and ``reservations``."""
        ipv6 = ((ip, self.subnet6_of(subnet)) for ip, subnet in self.reservations)
        reserved6 = tuple((ip, subnet) for ip, subnet in ipv6 if subnet is not None)
        return tuple(
            each._replace(length=self.subnet_len, reserved=self.reservations)
            if each.cidr.version == 4
            else each._replace(reserved=reserved6)
            for each in super().node_ranges()
        )

    def stored_fields(self) -> Mapping[str, object]:
        """Return the fields that the control plane writes to etcd only once."""
        reservations = {format_ip(ip): str(subnet) for ip, subnet in self.reservations}
        return {"subnetLen": self.subnet_len, "backend": self.backend, "reservations": reservations}

    def check_nodes(self, names: Collection[str]) -> None:
        """Raise UsageError if ``publicIP`` names another node."""
        for name, _ in self.public_ips:
            if name not in names:
                raise UsageError(f"network.publicIP.{name}: unknown node; add it to nodes")

    def check_capacity(self, nodes: int) -> None:
        """Raise UsageError for too few subnets; flannel does not use the first one."""
        require_subnets(
            self.pod_cidr, self.subnet_len, nodes, unused=1, what="subnets", field="subnetLen"
        )
        if self.pod_cidr6 is not None:
            length = default_subnet_len(self.pod_cidr6)
            require_subnets(self.pod_cidr6, length, nodes, unused=1, what="subnets", field="")

    @property
    def configuration(self) -> Mapping[str, object]:
        """flannel's own network configuration, the value of ``<prefix>/config`` in etcd."""
        ipv6 = {"EnableIPv6": True, "IPv6Network": str(self.pod_cidr6)}
        return {
            "Network": str(self.pod_cidr),
            "SubnetLen": self.subnet_len,
            **({} if 4 in self.ip_families else {"EnableIPv4": False}),
            **(ipv6 if 6 in self.ip_families else {}),
            "Backend": {"Type": self.backend},
        }
