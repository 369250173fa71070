"""The settings of gossip: the fields of ``network`` in the cluster file, and their checks."""

from __future__ import annotations

import base64
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Final, Self

from podwire.agents.gossip import protocol_fields
from podwire.agents.gossip.core.settings import PROFILES, GossipSettings
from podwire.agents.pod_network import added_policies, require_subnets, same_number
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.spec.fields import Fields


# The unit of the daemon.
GOSSIP: Final = "gossip"
# The sizes of keys in octets.  A generated key has 32, like those of ``serf keygen``.
KEY_SIZES: Final = (16, 24, 32)


@dataclass(frozen=True)
class GossipNetworkSettings(added_policies.NetworkWithAddedPolicies):
    """The settings of the gossip network.

    ``subnet_len`` is the length of a subnet; a node has one or more.  ``serf`` False: nodes are
    plain members as those of Alertmanager.  ``settings`` are those of ``profile``, with the
    cluster file's overrides.
    ``encryption`` is False, True for a generated key, or the keys, the one to encrypt with first.
    """

    families: ClassVar[tuple[int, ...]] = (4, 6)
    field_descriptions: ClassVar[Mapping[str, str]] = {
        "podCIDR": (
            "The range from which nodes claim subnets. A node's IPv6 subnet has the number of its "
            "first IPv4 one; the default range is `fd00:10:244::/56`."
        ),
        "subnetLen": (
            "The prefix length of a subnet. A node claims more subnets when its pods need them. If "
            "`podCIDR` is smaller than /22, the default divides it into four."
        ),
        "serf": (
            "Speak Serf's protocol. With `false`, nodes are plain memberlist members, which "
            "Alertmanager can join but `serf` cannot."
        ),
        "profile": (
            "The protocol's timings. `lan`, `wan` and `local` are Serf's profiles; `fast` detects "
            "a failed node within a second. The fields from `probeInterval` to `gossipToDeadTime` "
            "override the profile; their defaults here are those of `lan`."
        ),
        **protocol_fields.DESCRIPTIONS,
        "encryption": (
            "Encrypt gossip messages: `true` for a generated key, a key from `serf keygen`, or a "
            "list of keys of which the first one encrypts."
        ),
        added_policies.FIELD: added_policies.DESCRIPTION,
    }

    subnet_len: int = 24
    serf: bool = True
    profile: str = "lan"
    encryption: bool | tuple[bytes, ...] = False
    settings: GossipSettings = PROFILES["lan"]

    @classmethod
    def read(cls, fields: Fields, pod_cidr: Prefix) -> Self:
        """Read the fields that ``field_descriptions`` lists."""
        # Smaller networks still have room for four nodes.
        subnet_len = fields.number("subnetLen", max(24, min(30, pod_cidr.length + 2)), 16, 30)
        if subnet_len < pod_cidr.length:
            raise UsageError(
                f"network.subnetLen: {pod_cidr} has no subnet of /{subnet_len}; use a longer "
                "subnetLen"
            )
        keys = {"type": "string"}
        fields.declare("encryption", type=("boolean", "string", "array"), items=keys, minItems=1)
        profile = fields.choice("profile", "lan", tuple(PROFILES))
        return cls(
            pod_cidr,
            subnet_len,
            fields.boolean("serf", True),
            profile,
            _keys(fields.get("encryption", False)),
            protocol_fields.read_settings(fields, PROFILES[profile]),
            network_policies=fields.boolean(added_policies.FIELD, default=True),
        )

    def with_ipv6(self, pod_cidr6: Prefix, ip_families: tuple[int, ...]) -> Self:
        """Raise UsageError unless the range has a subnet for each IPv4 one, and of its size."""
        longest = 128 - (32 - self.pod_cidr.length)
        if pod_cidr6.length > longest:
            raise UsageError(
                f"network.podCIDR: {pod_cidr6} is too small for the subnets of {self.pod_cidr}; "
                f"use /{longest} or a shorter prefix"
            )
        return super().with_ipv6(pod_cidr6, ip_families)

    def subnet6_of(self, subnet: Prefix) -> Prefix | None:
        """Return the IPv6 subnet with the number of an IPv4 one: a /64, if there are enough."""
        if self.pod_cidr6 is None:
            return None
        length = max(64, self.pod_cidr6.length + self.subnet_len - self.pod_cidr.length)
        return same_number(subnet, self.pod_cidr, self.pod_cidr6, length)

    def stored_fields(self) -> Mapping[str, object]:
        """The length of the subnets that the nodes have."""
        return {"subnetLen": self.subnet_len}

    def check_capacity(self, nodes: int) -> None:
        """Raise UsageError if there are fewer subnets than nodes."""
        require_subnets(self.pod_cidr, self.subnet_len, nodes, what="subnets", field="subnetLen")

    def size_warning(self, nodes: int) -> str | None:
        """Warn if there are more nodes than a member list holds."""
        from podwire.agents.gossip.core.members import MAX_MEMBERS

        if nodes <= MAX_MEMBERS:
            return None
        return f"gossip is supported up to {MAX_MEMBERS} nodes; use the network flannel"


def _keys(value: object) -> bool | tuple[bytes, ...]:
    """Read ``encryption``: true, false, a key in base64 or a list of keys."""
    if isinstance(value, bool):
        return value
    texts = value if isinstance(value, list) else [value]
    if not texts:
        raise UsageError("network.encryption: the list is empty; use true for a generated key")
    return tuple(_key(text) for text in texts)


def _key(text: object) -> bytes:
    try:
        key = base64.b64decode(text, validate=True) if isinstance(text, str) else b""
    except ValueError:
        key = b""
    if len(key) not in KEY_SIZES:
        # The key itself stays out of the message, which may be logged.
        raise UsageError(
            "network.encryption: expected true, false, or keys of 16, 24 or 32 bytes in base64, "
            "as `serf keygen` prints them"
        )
    return key
