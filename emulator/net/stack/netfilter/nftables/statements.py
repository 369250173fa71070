"""nftables statements: each prints itself as ``nft list`` does, and evaluates packets.

A rule is a sequence of statements.  A mismatch terminates the rule and a verdict the chain;
otherwise evaluation continues.  Only the statements that kube-proxy uses are implemented.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from podwire.emulator.net.addr import format_ip, join_host_port
from podwire.emulator.net.stack.hooks import AddressType
from podwire.emulator.net.stack.netfilter.conntrack.connection import CT_NEW, ct_state
from podwire.emulator.net.stack.netfilter.extension import Accept
from podwire.emulator.net.stack.netfilter.matches.sctp import SCTP
from podwire.emulator.net.stack.netfilter.targets.nat import DnatTarget, MasqueradeTarget
from podwire.emulator.net.stack.netfilter.targets.plain import DEFAULT_REJECT_TYPES, RejectTarget
from podwire.emulator.net.stack.packet import TCP, UDP, Drop, DropReason

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.netfilter.extension import RuleEnvironment
    from podwire.emulator.net.stack.netfilter.nftables.tables import Table
    from podwire.emulator.net.stack.packet import Packet

PROTOCOLS: Final = {TCP: "tcp", UDP: "udp", SCTP: "sctp"}
# nft's name for each IP version, as a table's family and as a header.
FAMILY_NAMES: Final = {4: "ip", 6: "ip6"}


class Control(enum.Enum):
    """A statement's result other than a verdict on the packet."""

    MISMATCH = enum.auto()
    RETURN = enum.auto()


class Go(NamedTuple):
    """Continue in another chain; ``jump`` comes back to the next rule, ``goto`` to the caller's."""

    chain: str
    returns: bool = False

    def save(self) -> str:
        return f"{'jump' if self.returns else 'goto'} {self.chain}"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        return self


# None: the next statement follows.
Outcome = Control | Go | Accept | Drop | None


class PacketContext(NamedTuple):
    """Where a packet is."""

    env: RuleEnvironment
    table: Table
    in_dev: str
    out_dev: str


class Statement(Protocol):
    """One statement of a rule."""

    def save(self) -> str:
        """Its text in ``nft list``."""

    def see(self, packet: Packet, at: PacketContext) -> Outcome: ...


class DropIt(NamedTuple):
    """drop"""

    def save(self) -> str:
        return "drop"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        return Drop(DropReason.NETFILTER_DROP)


class Return(NamedTuple):
    """return"""

    def save(self) -> str:
        return "return"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        return Control.RETURN


class Reject(NamedTuple):
    """reject, with an ICMP error for every protocol."""

    def save(self) -> str:
        return "reject"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        target = RejectTarget(DEFAULT_REJECT_TYPES[at.env.version])
        return target.compile(at.env)(packet, at.in_dev, at.out_dev)


class Address(NamedTuple):
    """``ip saddr`` or ``ip daddr`` in some networks, or with ``inverted`` in none of them."""

    field: str
    prefixes: tuple[Prefix, ...]
    inverted: bool = False

    def save(self) -> str:
        text = ", ".join(_intervals(self.prefixes))
        if len(self.prefixes) > 1:
            text = f"{{ {text} }}"
        header = FAMILY_NAMES[self.prefixes[0].version]
        return f"{header} {self.field} {'!= ' if self.inverted else ''}{text}"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        ip = _address(packet, self.field)
        found = any(ip in prefix for prefix in self.prefixes)
        return Control.MISMATCH if found is self.inverted else None


class AddressInSet(NamedTuple):
    """``ip saddr`` or ``ip daddr`` in a named set."""

    field: str
    name: str
    version: int = 4

    def save(self) -> str:
        return f"{FAMILY_NAMES[self.version]} {self.field} @{self.name}"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        known = at.table.sets.get(self.name)
        if known is None or not known.has(_address(packet, self.field), at.env.clock()):
            return Control.MISMATCH
        return None


class RememberSource(NamedTuple):
    """``update``: put the source into a named set, for the set's time from now on."""

    name: str
    version: int = 4

    def save(self) -> str:
        return f"update @{self.name} {{ {FAMILY_NAMES[self.version]} saddr }}"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        known = at.table.sets.get(self.name)
        if known is None:
            return Control.MISMATCH
        is_added = at.env.sandbox is not None or known.put(packet.src, at.env.clock())
        return None if is_added else Control.MISMATCH


class LocalAddress(NamedTuple):
    """``fib``: the source or destination is an address of this namespace."""

    field: str

    def save(self) -> str:
        return f"fib {self.field} type local"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        kind = at.env.view.address_type(_address(packet, self.field))
        return None if kind is AddressType.LOCAL else Control.MISMATCH


class NewConnection(NamedTuple):
    """ct state new"""

    def save(self) -> str:
        return "ct state new"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        return None if ct_state(packet) == CT_NEW else Control.MISMATCH


class Lookup(NamedTuple):
    """``vmap``: the verdict that a named map has for protocol and port, and the address if asked.

    Without an element there is none, and the rule does not match.
    """

    name: str
    has_address: bool = False
    version: int = 4

    def save(self) -> str:
        address = f"{FAMILY_NAMES[self.version]} daddr . " if self.has_address else ""
        return f"{address}meta l4proto . th dport vmap @{self.name}"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        found = at.table.maps.get(self.name)
        key = (packet.dst if self.has_address else 0, packet.proto, packet.dport)
        element = found.elements.get(key) if found is not None else None
        return Control.MISMATCH if element is None else element.verdict.see(packet, at)


class Balance(NamedTuple):
    """``numgen``: go to one of several chains, each as likely as the others."""

    chains: Sequence[str]

    def save(self) -> str:
        choices = ", ".join(f"{number} : goto {name}" for number, name in enumerate(self.chains))
        return f"numgen random mod {len(self.chains)} vmap {{ {choices} }}"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        if at.env.sandbox is not None:
            return Go(self.chains[at.env.sandbox.choose(self, [1] * len(self.chains))])
        return Go(self.chains[at.env.rng.randrange(len(self.chains))])


class ChangeMark(NamedTuple):
    """Set or turn over bits of the packet's mark: ``|`` or ``^``."""

    operator: str
    bits: int

    def save(self) -> str:
        return f"meta mark set meta mark {self.operator} {self.bits:#010x}"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        packet.mark = packet.mark | self.bits if self.operator == "|" else packet.mark ^ self.bits
        return None


class LacksMark(NamedTuple):
    """The packet's mark has none of these bits."""

    bits: int

    def save(self) -> str:
        return f"meta mark & {self.bits:#010x} == 0x00000000"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        return Control.MISMATCH if packet.mark & self.bits else None


class Dnat(NamedTuple):
    """Give a connection of a protocol another destination."""

    proto: int
    ip: int
    port: int

    def save(self) -> str:
        target = join_host_port(format_ip(self.ip), self.port)
        return f"meta l4proto {PROTOCOLS[self.proto]} dnat to {target}"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        if packet.proto != self.proto:
            return Control.MISMATCH
        target = DnatTarget(self.ip, self.ip, self.port, self.port)
        return target.compile(at.env)(packet, at.in_dev, at.out_dev)


class Masquerade(NamedTuple):
    """masquerade fully-random"""

    def save(self) -> str:
        return "masquerade fully-random"

    def see(self, packet: Packet, at: PacketContext) -> Outcome:
        target = MasqueradeTarget(random_fully=True)
        return target.compile(at.env)(packet, at.in_dev, at.out_dev)


class Rule(NamedTuple):
    """One rule of a chain."""

    statements: tuple[Statement, ...]
    comment: str = ""

    def save(self) -> str:
        """Its text in ``nft list``."""
        comment = f' comment "{self.comment}"' if self.comment else ""
        return " ".join(statement.save() for statement in self.statements) + comment


def _intervals(prefixes: Sequence[Prefix]) -> Iterator[str]:
    """Yield the elements of an anonymous set, in which nft merges adjacent and nested ranges."""
    merged: list[tuple[int, int]] = []
    width = prefixes[0].width
    for first, length in sorted(prefixes):
        end = first + (1 << width - length)
        if merged and first <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((first, end))
    for first, end in merged:
        size = end - first
        if size.bit_count() == 1 and first % size == 0:
            yield f"{format_ip(first)}/{width + 1 - size.bit_length()}".removesuffix(f"/{width}")
        else:
            yield f"{format_ip(first)}-{format_ip(end - 1)}"


def _address(packet: Packet, field: str) -> int:
    return packet.src if field == "saddr" else packet.dst
