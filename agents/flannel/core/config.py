"""The network configuration at ``<prefix>/config``; pure.

Keys are case-insensitive and unknown keys are ignored, as with Go's JSON decoder (flannel,
pkg/subnet/config.go).  The limits of flannel 0.7 differ from those of today.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.values import value_class
from podwire.emulator.net.addr import (
    V6,
    Prefix,
    format_ip,
    parse_address,
    parse_ip,
    prefix_or_none,
)

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.base.eras import FlannelBehavior


DEFAULT_VNI: Final = 1
# Linux's default vxlan port, which flannel keeps; IANA's is 4789.
VXLAN_PORT: Final = 8472
# Outer Ethernet, IPv4, UDP and VXLAN headers.
VXLAN_OVERHEAD: Final = 50
# The same with IPv6.  flannel does not allow for it, but Linux limits the device's MTU.
VXLAN_OVERHEAD6: Final = 70
# Keys in etcd begin with an IPv4 subnet.  Without IPv4 and a Network, it is one of this range.
_KEY_NETWORK: Final = "10.128.0.0/12"
# A larger document is not a flannel configuration; etcd's own limit is 1.5 MiB.
MAX_CONFIG_BYTES: Final = 64 * 1024

_KNOWN_BACKENDS: Final = (
    "alloc", "aws-vpc", "ali-vpc", "extension", "gce", "host-gw", "ipip", "ipsec", "tencent-vpc",
    "udp", "vxlan", "wireguard",
)  # fmt: skip
SUPPORTED_BACKENDS: Final = ("vxlan", "host-gw")
# No other backend may stand in for these.
ENCRYPTED_BACKENDS: Final = ("ipsec", "wireguard")


class ConfigError(UsageError):
    """The configuration in etcd is invalid; the text is flannel's."""


@value_class
class BackendConfig:
    """The ``Backend`` object; fields that the type does not use are ignored."""

    type: str = "udp"
    vni: int = DEFAULT_VNI
    port: int = 0
    direct_routing: bool = False
    learning: bool = False
    mtu: int = 0
    # The IP version that this instance of the backend carries.
    version: int = 4

    @property
    def device(self) -> str:
        """Name of the vxlan device."""
        return f"flannel.{self.vni}" if self.version == 4 else f"flannel-v6.{self.vni}"

    @property
    def vxlan_port(self) -> int:
        """The UDP port of the vxlan device; by default that of Linux."""
        return self.port or VXLAN_PORT


@value_class
class NetworkConfig:
    """A valid configuration with all defaults filled in.

    ``subnet_min`` and ``subnet_max`` are the network addresses of the first and last subnet a node
    may get, both inclusive.  ``ipv6`` has the same fields for IPv6.  Without ``is_enabled``, a node
    leases a subnet of this family but does not use it.
    """

    network: Prefix
    subnet_len: int
    subnet_min: int
    subnet_max: int
    backend: BackendConfig
    is_enabled: bool = True
    ipv6: NetworkConfig | None = None

    @property
    def families(self) -> tuple[NetworkConfig, ...]:
        """The configuration of each enabled family, IPv4 first."""
        return tuple(each for each in (self, self.ipv6) if each is not None and each.is_enabled)

    def with_backend(self, backend: BackendConfig) -> NetworkConfig:
        """Return the configuration with another backend for both families."""
        ipv6 = self.ipv6 and self.ipv6.with_backend(backend)
        return replace(self, backend=replace(backend, version=self.network.version), ipv6=ipv6)

    def with_networks(self, networks: Sequence[Prefix]) -> NetworkConfig:
        """Return the configuration with other networks, and only the subnets that they contain."""
        ipv6 = self.ipv6 and self.ipv6.with_networks(networks)
        network = next((each for each in networks if each.version == self.network.version), None)
        if network is None:
            return replace(self, ipv6=ipv6)
        first = max(self.subnet_min, network.network)
        last = min(self.subnet_max, network.broadcast + 1 - self.subnet_size)
        return replace(self, network=network, subnet_min=first, subnet_max=last, ipv6=ipv6)

    @property
    def subnet_size(self) -> int:
        """The number of addresses in one node's subnet."""
        return 1 << (self.network.width - self.subnet_len)

    def is_compatible(self, subnet: Prefix) -> bool:
        """True if this configuration allows a node to have ``subnet``."""
        return (
            self.subnet_min <= subnet.network <= self.subnet_max
            and subnet.length == self.subnet_len
        )


def parse_network_config(data: bytes, behavior: FlannelBehavior = MODERN.flannel) -> NetworkConfig:
    """Parse and validate the document at ``<prefix>/config``; raises ConfigError."""
    if len(data) > MAX_CONFIG_BYTES:
        raise ConfigError(f"the network config has {len(data)} bytes (at most {MAX_CONFIG_BYTES})")
    try:
        document = json.loads(data)
    except ValueError as error:
        raise ConfigError(f"the network config is not JSON: {error}") from None
    except RecursionError:
        raise ConfigError("the network config is nested too deeply") from None
    if not isinstance(document, dict):
        raise ConfigError("the network config must be a JSON object")
    fields = folded(document)
    backend = _backend(fields.get("backend"))
    has_ipv4 = fields.get("enableipv4") is None or _flag(fields, "enableipv4", "EnableIPv4")
    has_ipv6 = _flag(fields, "enableipv6", "EnableIPv6")
    if not (has_ipv4 or has_ipv6):
        raise ConfigError("EnableIPv4 and EnableIPv6 are both false; enable at least one")
    if not has_ipv4 and not fields.get("network"):
        fields["network"] = _KEY_NETWORK
    ipv6 = _family(fields, replace(backend, version=6), behavior) if has_ipv6 else None
    return replace(_family(fields, backend, behavior), is_enabled=has_ipv4, ipv6=ipv6)


def _family(
    fields: Mapping[str, Any], backend: BackendConfig, behavior: FlannelBehavior
) -> NetworkConfig:
    """Read the fields of the backend's family; the names of IPv6's begin with ``IPv6``."""
    version = backend.version
    label = "IPv6" if version == 6 else ""
    network = _network(fields.get(f"{label.lower()}network"), version, label)
    subnet_len = _uint(fields, f"{label.lower()}subnetlen", f"{label}SubnetLen")
    rules = _modern_length if behavior.validates_subnets else _length_of_2017
    subnet_len = rules(network, subnet_len)
    size = 1 << (network.width - subnet_len)
    # The first subnet is not used, as its first address is the network's.
    bounds = {"SubnetMin": network.network + size, "SubnetMax": network.broadcast + 1 - size}
    for name in bounds:
        if given := _ip(fields, f"{label}{name}", version):
            if given not in network:
                raise ConfigError(f"{label}{name} is not in the range of the {label}Network")
            bounds[name] = given
    for name, value in bounds.items() if behavior.validates_subnets else ():
        if value % size:
            raise ConfigError(f"{label}{name} is not on a SubnetLen boundary: {format_ip(value)}")
    return NetworkConfig(network, subnet_len, bounds["SubnetMin"], bounds["SubnetMax"], backend)


def default_subnet_len(network: Prefix) -> int:
    """Return /24 or /64, or the length that divides a smaller network into four."""
    return max(24 if network.version == 4 else 64, network.length + 2)


def _modern_length(network: Prefix, subnet_len: int) -> int:
    width = network.width
    name = "network" if network.version == 4 else "IPv6Network"
    if subnet_len:
        # Each host needs addresses for a tunnel and a bridge.
        if subnet_len > width - 2:
            raise ConfigError(f"SubnetLen must be less than /{width - 1}")
        if subnet_len < network.length + 2:
            raise ConfigError(f"{name} must be able to accommodate at least four subnets")
        return subnet_len
    if network.length > width - 4:
        raise ConfigError(f"{name} is too small. Minimum useful network prefix is /{width - 4}")
    return default_subnet_len(network)


def _length_of_2017(network: Prefix, subnet_len: int) -> int:
    if not subnet_len:
        subnet_len = 24 if network.length < 24 else network.length + 1
    elif subnet_len < network.length:
        raise ConfigError("HostSubnet is larger network than Network")
    if subnet_len > 32:
        raise ConfigError(f"network is too small: no subnet fits into {network}")
    return subnet_len


def _network(value: Any, version: int, label: str) -> Prefix:
    undefined = f"please define a correct {label}Network parameter in the flannel config"
    if value is None or value == "":
        raise ConfigError(undefined)
    is_cidr = isinstance(value, str) and "/" in value
    network = prefix_or_none(value, strict=False) if is_cidr else None
    if network is None or network.version != version:
        raise ConfigError(f"invalid CIDR address: {value}")
    if network.network in (0, V6):
        raise ConfigError(undefined)
    return network


def _backend(value: Any) -> BackendConfig:
    if value is None:
        return BackendConfig()
    if not isinstance(value, dict):
        raise ConfigError("error decoding Backend property of config: it must be a JSON object")
    fields = folded(value)
    kind = fields.get("type", "")
    if not isinstance(kind, str):
        raise ConfigError("error decoding Backend property of config: Type must be a string")
    kind = kind.lower()
    if kind not in _KNOWN_BACKENDS:
        raise ConfigError(f"unknown backend type: {kind}")
    vni = DEFAULT_VNI if fields.get("vni") is None else _uint(fields, "vni", "Backend.VNI")
    port = _uint(fields, "port", "Backend.Port")
    if vni >= 1 << 24:
        raise ConfigError(f"error decoding VXLAN backend config: VNI {vni} has more than 24 bits")
    if port > 65535:
        raise ConfigError(f"error decoding VXLAN backend config: invalid port {port}")
    return BackendConfig(
        type=kind,
        vni=vni,
        port=port,
        direct_routing=_flag(fields, "directrouting", "Backend.DirectRouting"),
        learning=_flag(fields, "learning", "Backend.Learning"),
        mtu=_uint(fields, "mtu", "Backend.MTU"),
    )


def folded(document: Mapping[str, Any]) -> dict[str, Any]:
    return {key.lower(): value for key, value in document.items()}


def _uint(fields: Mapping[str, Any], key: str, name: str) -> int:
    value = fields.get(key)
    if value is None:
        return 0
    if not isinstance(value, int) or isinstance(value, bool) or value < 0:
        raise ConfigError(f"{name} must be a non-negative number, not {value!r}")
    return value


def _flag(fields: Mapping[str, Any], key: str, name: str) -> bool:
    value = fields.get(key)
    if value is None:
        return False
    if not isinstance(value, bool):
        raise ConfigError(f"{name} must be true or false, not {value!r}")
    return value


def _ip(fields: Mapping[str, Any], name: str, version: int) -> int:
    value = fields.get(name.lower())
    if value is None:
        return 0
    parse = parse_ip if version == 4 else parse_address
    try:
        return parse(value if isinstance(value, str) else repr(value))
    except UsageError as error:
        raise ConfigError(f"{name}: {error}") from None
