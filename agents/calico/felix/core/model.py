"""felix's state: endpoints, policies, profiles, pools and nodes as records; pure."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.values import value_class

if TYPE_CHECKING:
    from podwire.agents.calico.resources.selector import Selector
    from podwire.agents.calico.resources.tiers import Tier
    from podwire.emulator.net.addr import Prefix

INTERFACE_PREFIX: Final = "cali"
IPIP_DEVICE: Final = "tunl0"
VXLAN_DEVICES: Final = {4: "vxlan.calico", 6: "vxlan-v6.calico"}
# Sizes of the outer headers: IPv4; and IP, UDP, VXLAN and Ethernet, by IP version.
IPIP_OVERHEAD: Final = 20
VXLAN_OVERHEADS: Final = {4: 50, 6: 70}
NAMESPACE_LABEL: Final = "projectcalico.org/namespace"


@value_class
class Settings:
    """The supported fields of FelixConfiguration; an MTU of 0 is derived from the node's NIC."""

    endpoint_to_host: str = "ACCEPT"  # felix's own default is DROP, Calico's manifests set ACCEPT
    insert: bool = True
    ipip_mtu: int = 0
    vxlan_mtu: int = 0
    vxlan_port: int = 4789
    vxlan_vni: int = 4096
    ipip_enabled: bool | None = None
    vxlan_enabled: bool | None = None
    log_prefix: str = "calico-packet"
    random_fully: bool = True
    # False for IPv6 with ``ipv6Support: false``.
    is_enabled: bool = True


@value_class
class NamedPort:
    """A port of a workload that rules can refer to by name; ``protocol`` in lower case."""

    name: str
    protocol: str
    port: int


@value_class
class Endpoint:
    """A workload endpoint; ``labels`` include those from its profiles."""

    name: str
    namespace: str
    node: str
    interface: str
    addresses: tuple[int, ...]
    labels: dict[str, str]
    profiles: tuple[str, ...]
    ports: tuple[NamedPort, ...] = ()
    # (external, internal) addresses: floating IPs
    nats: tuple[tuple[int, int], ...] = ()
    workload: str = ""


@value_class
class EntityRule:
    """The source or destination of a rule; ``ports`` are like ``80``, ``80:90`` or a name."""

    selector: Selector | None = None
    not_selector: Selector | None = None
    nets: tuple[str, ...] = ()
    not_nets: tuple[str, ...] = ()
    ports: tuple[str, ...] = ()
    not_ports: tuple[str, ...] = ()


@value_class
class PolicyRule:
    """One rule of a policy or profile.  ``protocol`` is a name in lower case or a number."""

    action: str
    protocol: str = ""
    not_protocol: str = ""
    icmp: tuple[int, int | None] | None = None
    not_icmp: tuple[int, int | None] | None = None
    source: EntityRule = field(default_factory=EntityRule)
    destination: EntityRule = field(default_factory=EntityRule)


@value_class
class Policy:
    """A policy; ``name`` is ``namespace/name`` if namespaced.  Without ``order`` it comes last."""

    name: str
    selector: Selector
    order: float | None
    types: tuple[str, ...]
    ingress: tuple[PolicyRule, ...] = ()
    egress: tuple[PolicyRule, ...] = ()
    tier: str = "default"

    @property
    def sort_key(self) -> tuple[float, str]:
        """Sorts the policies of one tier in the order in which they apply."""
        return (float("inf") if self.order is None else self.order, self.name)


@value_class
class Profile:
    """A profile: rules for packets that no policy decides, and labels for its endpoints."""

    name: str
    ingress: tuple[PolicyRule, ...] = ()
    egress: tuple[PolicyRule, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)


@value_class
class Pool:
    """An IP pool; modes are Never, Always or CrossSubnet."""

    cidr: Prefix
    ipip: str = "Never"
    vxlan: str = "Never"
    nat_outgoing: bool = False


@value_class
class NodeInfo:
    """A node; tunnel addresses are 0 and ``mac`` is empty if it has none yet."""

    name: str
    ip: int
    network: Prefix
    ipip_address: int = 0
    vxlan_address: int = 0
    mac: bytes = b""


@value_class
class Block:
    """An IPAM block with its node, and the addresses that other nodes have borrowed from it."""

    cidr: Prefix
    node: str
    borrowed: tuple[tuple[int, str], ...] = ()


@value_class
class NetworkSet:
    """A NetworkSet: networks with labels, for the selectors of rules."""

    name: str
    labels: dict[str, str]
    nets: tuple[str, ...]


@value_class
class Host:
    """This node's NIC and all addresses of its kernel."""

    nic: str = "eth0"
    nic_mtu: int = 1500
    addresses: tuple[int, ...] = ()
    # The fields of FelixConfigurations that felix's environment overrides.
    overrides: dict[str, object] = field(default_factory=dict)


@value_class
class State:
    """Everything that felix knows of one IP version.

    ``policies`` are in the order of their evaluation, and ``tiers`` are the stored ones.
    ``rejected`` are warnings about what it does not enforce.
    """

    node: str
    host: Host = field(default_factory=Host)
    settings: Settings = field(default_factory=Settings)
    endpoints: tuple[Endpoint, ...] = ()
    policies: tuple[Policy, ...] = ()
    profiles: tuple[Profile, ...] = ()
    pools: tuple[Pool, ...] = ()
    nodes: tuple[NodeInfo, ...] = ()
    blocks: tuple[Block, ...] = ()
    network_sets: tuple[NetworkSet, ...] = ()
    rejected: tuple[str, ...] = ()
    version: int = 4
    tiers: tuple[Tier, ...] = ()

    def local_endpoints(self) -> list[Endpoint]:
        """This node's endpoints that have a device, sorted by its name."""
        mine = [each for each in self.endpoints if each.node == self.node and each.interface]
        return sorted(mine, key=lambda each: each.interface)

    def this_node(self) -> NodeInfo | None:
        """This node's record, None until it exists."""
        return next((each for each in self.nodes if each.name == self.node), None)

    @property
    def ipip_enabled(self) -> bool:
        """Whether any pool uses IP in IP, unless the settings override it; never for IPv6."""
        if self.settings.ipip_enabled is not None and self.version == 4:
            return self.settings.ipip_enabled
        return any(pool.ipip != "Never" for pool in self.pools)

    @property
    def vxlan_enabled(self) -> bool:
        """Whether any pool uses VXLAN, unless the settings override it."""
        if self.settings.vxlan_enabled is not None:
            return self.settings.vxlan_enabled
        return any(pool.vxlan != "Never" for pool in self.pools)
