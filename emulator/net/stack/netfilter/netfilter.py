"""One namespace's netfilter: the hooks packets pass, the tables and sets tools edit.

Theory of operation: at each hook the tables are visited by priority.  PREROUTING and OUTPUT: raw,
connection tracking, mangle, nat (destination); OUTPUT then filter.  FORWARD: mangle, filter.
INPUT: mangle, filter, nat (source), confirm.  POSTROUTING: mangle, nat (source), confirm.  The nat
tables see only the first packet of a connection.  A table exists from the first time a tool touches
it, and connections are tracked from the first rule that needs them, as in Linux.  nftables tables
run before and after destination NAT, and translate before iptables does.

Each IP version has a ``Netfilter`` with separate tables.  IPv4's creates IPv6's on first use, and
the two share connection tracking and the IP sets.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.hooks import OUTPUT, Hook, NamespaceView, PacketFilter
from podwire.emulator.net.stack.kernel_log import KernelLog
from podwire.emulator.net.stack.netfilter.conntrack.connection import (
    CONFIRMED,
    CT_ESTABLISHED,
    CT_NEW,
    DST_NAT_DONE,
    DYING,
    NAT_MASK,
    SEEN_REPLY,
    SRC_NAT_DONE,
    UNTRACKED,
    Connection,
    CtState,
    Tuple,
    ct_state,
    is_icmp_error,
    is_plain,
    tuple_of,
)
from podwire.emulator.net.stack.netfilter.conntrack.nat import Nat, describe_nat
from podwire.emulator.net.stack.netfilter.conntrack.settings import LOG_ALL_NETNS
from podwire.emulator.net.stack.netfilter.conntrack.table import ConntrackTable
from podwire.emulator.net.stack.netfilter.edit import TableEdit
from podwire.emulator.net.stack.netfilter.iptables.forms import FORMS
from podwire.emulator.net.stack.netfilter.iptables.restore import restore, restore_in_steps
from podwire.emulator.net.stack.netfilter.lazy import make_chains, make_service_chain
from podwire.emulator.net.stack.netfilter.matches.recent import RecentLists
from podwire.emulator.net.stack.netfilter.nftables.stage import Stage
from podwire.emulator.net.stack.netfilter.rules import TABLES, Chain, RuleSpec, Shape, Table
from podwire.emulator.net.stack.netfilter.sets.sets import IpSets
from podwire.emulator.net.stack.netfilter.walk import Walker
from podwire.emulator.net.stack.packet import IPIP, TCP, UDP, Drop, DropReason, Packet
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from podwire.emulator.net.stack.netfilter.lazy import ChainSource, EndpointChains
    from podwire.emulator.net.stack.netfilter.nftables.ruleset import Ruleset
    from podwire.emulator.net.stack.sandbox import Chance
    from podwire.emulator.net.steps import ChainNote

_HOOK_NAMES: Final = tuple(hook.name for hook in Hook)
_DEFAULTS: Final[Mapping[str, int]] = {}
_ENTERS: Final = (Hook.PREROUTING, Hook.OUTPUT)
_LEAVES: Final = (Hook.INPUT, Hook.POSTROUTING)
_CONFIRMED_OR_NAT: Final = CONFIRMED | NAT_MASK


class RuleInfo(NamedTuple):
    """One rule of a snapshot; ``text`` is what follows ``-A CHAIN ``."""

    text: str
    packets: int
    octets: int


class ChainInfo(NamedTuple):
    """One chain of a snapshot; ``policy`` is "" for user chains."""

    name: str
    policy: str
    packets: int
    octets: int
    rules: tuple[RuleInfo, ...]


class TableInfo(NamedTuple):
    """One table of a snapshot: built-in chains in hook order, then user chains by name."""

    name: str
    chains: tuple[ChainInfo, ...]


class Netfilter(PacketFilter):
    """The packet filter of a namespace for one IP version, with iptables' or ip6tables' tables."""

    def __init__(
        self,
        view: NamespaceView,
        *,
        clock: Callable[[], float],
        rng: random.Random,
        netns: str = "",
        sysctl: Mapping[str, int] = _DEFAULTS,
        root_sysctl: Mapping[str, int] = _DEFAULTS,
        log: KernelLog | None = None,
        find_owner: Callable[[Tuple], tuple[int, int] | None] = lambda _: None,
        ipv4: Netfilter | None = None,
    ) -> None:
        """``clock`` gives seconds; ``netns`` names the namespace in traces.

        ``sysctl`` and ``root_sysctl`` are the changed settings of this and of the root namespace.
        ``find_owner`` returns the user and group of the socket that sends packets of a tuple.
        ``ipv4`` is for ``of``, which creates the filter of IPv6.
        """
        self.version = 4 if ipv4 is None else 6
        self.v6: Netfilter | None = None
        self._ipv4 = ipv4
        self.view = view
        self.clock = clock
        self.rng = rng
        self.netns = netns
        self.log = log or KernelLog(clock)
        self._is_root = sysctl is root_sysctl
        self._sysctl = sysctl
        self._root_sysctl = root_sysctl
        self._find_owner = find_owner
        # The tables without the change that ``postpone`` has deferred; ``tables`` applies it first.
        self.made_tables: dict[str, Table] = {}
        self._waiting: Callable[[], None] | None = None
        self.conntrack: ConntrackTable = (
            ConntrackTable(clock, sysctl, root_sysctl) if ipv4 is None else ipv4.conntrack
        )
        self.nat = Nat(self.conntrack, rng)
        self.recent = RecentLists()
        self.sets: IpSets = (
            IpSets(rng=rng, changed=view.invalidate_flows, references=self._set_references)
            if ipv4 is None
            else ipv4.sets
        )
        self.tracking = False
        self.sandbox: Chance | None = None
        # False until a table has been installed, which never happens in most pods.
        self._has_chains = False
        # A note on a chain, by ``TABLE CHAIN``, e.g. the policy it belongs to: traces and drops
        # show it.
        self.notes: dict[str, ChainNote] = {}
        # What restore() has parsed before, by the text after ``-A CHAIN ``.
        self.rule_cache: dict[str, tuple[RuleSpec, ...]] = {}
        self.rule_forms = FORMS[self.version]
        # What chains of a kind mean to their table, see ``lazy.py``.
        self.shapes: dict[str, Shape] = {}
        # Tables of nftables, from the first on.
        self.nftables: Ruleset | None = None
        self.walker = Walker(self, netns)
        nothing: tuple[Table, Chain] | None = None
        self._raw = [nothing] * len(Hook)
        self._mangle = [nothing] * len(Hook)
        self._nat = [nothing] * len(Hook)
        self._filter = [nothing] * len(Hook)

    def of(self, version: int) -> Netfilter:
        """Return this namespace's filter for an IP version, 4 or 6."""
        if version == self.version:
            return self
        if self._ipv4 is not None:
            return self._ipv4
        if self.v6 is None:
            self.v6 = Netfilter(
                self.view,
                clock=self.clock,
                rng=self.rng,
                netns=self.netns,
                sysctl=self._sysctl,
                root_sysctl=self._root_sysctl,
                log=self.log,
                find_owner=self._find_owner,
                ipv4=self,
            )
        return self.v6

    def families(self) -> tuple[Netfilter, ...]:
        """Return the filters that this namespace has so far, IPv4's first."""
        ipv4 = self.of(4)
        return (ipv4,) if ipv4.v6 is None else (ipv4, ipv4.v6)

    # -- the packet path -------------------------------------------------------------------------

    def hook(self, hook: Hook, packet: Packet, in_dev: str, out_dev: str) -> Drop | None:
        """Take a packet through one hook; it is changed in place."""
        if not self.tracking and not self._has_chains and packet.ct is None:
            return None
        drop: Drop | None
        nftables = self.nftables
        entering = hook in _ENTERS
        if entering:
            if (base_chain := self._raw[hook]) is not None:
                drop = self.walker.run(*base_chain, packet, in_dev, out_dev)
                if drop is not None:
                    return drop
            if self.tracking:
                drop = self.conntrack.track(packet, local=hook is OUTPUT, looped=in_dev == "lo")
                if drop is not None:
                    if drop.reason is DropReason.CONNTRACK_FULL:
                        self.log.write_limited("nf_conntrack: table full, dropping packet")
                    return drop
                self._note_tracking(packet)
            if self._waiting is not None and packet.proto == TCP and ct_state(packet) == CT_NEW:
                self.settle()
        if (base_chain := self._mangle[hook]) is not None:
            drop = self.walker.run(*base_chain, packet, in_dev, out_dev)
            if drop is not None:
                return drop
        if nftables is not None:
            drop = nftables.run(Stage.BEFORE_NAT, hook, packet, in_dev, out_dev)
            if drop is not None:
                return drop
        if entering and packet.ct is not None:
            drop = self._translate(hook, packet, in_dev, out_dev, source=False)
            if drop is not None:
                return drop
        if nftables is not None:
            drop = nftables.run(Stage.AFTER_NAT, hook, packet, in_dev, out_dev)
            if drop is not None:
                return drop
        if (base_chain := self._filter[hook]) is not None:
            drop = self.walker.run(*base_chain, packet, in_dev, out_dev)
            if drop is not None:
                return drop
        if packet.ct is not None and hook in _LEAVES:
            drop = self._translate(hook, packet, in_dev, out_dev, source=True)
            if drop is not None:
                return drop
            return self.conntrack.confirm(packet)
        return None

    def _note_tracking(self, packet: Packet) -> None:
        connection, flow = packet.ct, packet.flow
        if flow is not None:
            if flow.is_inner(len(packet.data)):
                flow.tables.append(self.conntrack)
            if packet.proto == TCP:
                flow.is_steady &= connection is not None and connection.steady and is_plain(packet)
                flow.cacheable &= ct_state(packet) == CT_ESTABLISHED
            elif (
                connection is None
                or not (connection.steady or self._one_way(connection, packet.ct_reply))
                or not is_plain(packet)
            ):
                flow.cacheable = False
        if packet.trace is not None:
            detail = f"conntrack {self._describe(packet)}"
            packet.trace.step(self.netns, "hook", detail, packet, {"event": "conntrack"})

    @staticmethod
    def _one_way(connection: Connection, reply: bool) -> bool:
        """True for packets without replies (outer ones of VXLAN and IP in IP), which are all alike.

        The flow cache watches the status, so the first reply sends it to the slow path again.
        """
        return (
            connection.proto in (UDP, IPIP)
            and not reply
            and connection.status & (CONFIRMED | SEEN_REPLY | DYING) == CONFIRMED
        )

    @staticmethod
    def _describe(packet: Packet) -> str:
        state = CtState(ct_state(packet)).name or ""
        direction = " reply" if packet.ct_reply else ""
        return f"{state}{direction}"

    def _translate(
        self, hook: Hook, packet: Packet, in_dev: str, out_dev: str, *, source: bool
    ) -> Drop | None:
        connection = packet.ct
        if connection is None or connection is UNTRACKED:
            return None
        if connection.status & _CONFIRMED_OR_NAT == CONFIRMED:
            return None  # only the first packet can set up a translation
        done = SRC_NAT_DONE if source else DST_NAT_DONE
        if (
            not connection.status & (done | CONFIRMED | DYING)
            and not packet.ct_reply
            and not is_icmp_error(packet)
            and (self.nftables is not None or "nat" in self.made_tables)
        ):
            if self.nftables is not None:
                drop = self.nftables.run(Stage.NAT, hook, packet, in_dev, out_dev)
                if drop is not None:
                    return drop
            base_chain = self._nat[hook]
            # The first that translates a packet decides.
            if base_chain is not None and not connection.status & done:
                drop = self.walker.run(*base_chain, packet, in_dev, out_dev)
                if drop is not None:
                    return drop
            if not connection.status & done:
                self.nat.setup_null(connection, source=source)
        if packet.trace is None:
            return self.nat.apply(packet, source=source)
        before = packet.data
        drop = self.nat.apply(packet, source=source)
        if packet.data != before:
            detail = f"{_HOOK_NAMES[hook]} {describe_nat(before, packet, source=source)}"
            packet.trace.step(
                self.netns, "nat", detail, packet, {"event": "snat" if source else "dnat"}
            )
        return drop

    def owner_of(self, packet: Packet) -> tuple[int, int] | None:
        """Return the user and group of the socket that sent a packet; None without a socket."""
        key, connection = tuple_of(packet), packet.ct
        if key is None or packet.in_dev:
            return None
        if connection is not None and connection is not UNTRACKED:
            # The socket knows the addresses before NAT.
            key = connection.reply if packet.ct_reply else connection.original
        # Imagined connections belong to root, like those of probes.
        return self._find_owner(key) if self.sandbox is None else (0, 0)

    def log_packet(
        self, prefix: str, packet: Packet, in_dev: str, out_dev: str, level: int, flags: int
    ) -> None:
        """Write a packet to the kernel log; as in Linux, other namespaces need a sysctl."""
        if not self._is_root and not self._root_sysctl.get(LOG_ALL_NETNS):
            return
        # Few nodes ever log a packet.
        from podwire.emulator.net.stack.netfilter import packet_log

        if packet.flow is not None:
            packet.flow.cacheable = False
        owner = self.owner_of(packet) if flags & packet_log.UID else None
        text = packet_log.describe_packet(packet, in_dev, out_dev, flags, owner)
        self.log.write(prefix + text, level)

    # -- tables ----------------------------------------------------------------------------------

    @property
    def tables(self) -> dict[str, Table]:
        """The tables that there are, by name."""
        self.settle()
        return self.made_tables

    def postpone(self, change: Callable[[], None] | None) -> None:
        """Defer a change of rules until a TCP connection begins or ``tables`` is read.

        The change must therefore affect only new TCP connections.  It replaces the change that is
        already deferred; None cancels that change.
        """
        self._waiting = change

    def settle(self) -> None:
        """Make the postponed change now."""
        change, self._waiting = self._waiting, None
        if change is not None:
            change()

    def table(self, name: str) -> Table:
        """Return a table to read or edit; UsageError for an unknown name.

        A table that no tool has changed yet is a new one; it takes effect with its first change.
        """
        if name not in TABLES:
            raise UsageError(f"unknown table {name!r} (available: {', '.join(TABLES)})")
        return self.tables.get(name) or Table(name, self.version)

    def rules_changed(self, table: Table, lists_lost: bool) -> None:
        """Put a changed table into effect; ``lists_lost``: rules with -m recent were deleted."""
        self.made_tables[table.name] = table
        base_chains = {
            "raw": self._raw,
            "mangle": self._mangle,
            "nat": self._nat,
            "filter": self._filter,
        }[table.name]
        # As with iptables-nft, packets bypass a mangle table that has only empty chains, such as
        # kube-proxy's canary: it would cost every packet up to three more chains.
        is_unused = table.name == "mangle" and not any(
            chain.rules or chain.policy == "DROP" for chain in table.present.values()
        )
        for hook, name in enumerate(_HOOK_NAMES):
            chain = None if is_unused else table.present.get(name)
            base_chains[hook] = (table, chain) if chain is not None else None
        self._has_chains = True
        if not self.tracking:
            self.tracking = table.name == "nat" or any(
                rule.spec.needs_conntrack for chain in table.chains.values() for rule in chain.rules
            )
        if lists_lost:
            self._forget_unused_lists()
        self.view.invalidate_flows()

    def use_nftables(self) -> Ruleset:
        """The tables of nftables; connections are tracked from now on."""
        if self.nftables is None:
            from podwire.emulator.net.stack.netfilter.nftables.ruleset import Ruleset

            self.nftables = Ruleset(self, self.netns)
            self.tracking = True
        return self.nftables

    def _forget_unused_lists(self) -> None:
        named = {
            name
            for table in self.tables.values()
            for chain in table.chains.values()
            for rule in chain.rules
            for match in rule.spec.matches
            for name in match.lists
        }
        self.recent.keep_only(named)

    def _set_references(self, name: str) -> int:
        """How many matches of rules look into an IP set."""
        return sum(
            match.sets.count(name)
            for family in self.families()
            for table in family.tables.values()
            for chain in table.chains.values()
            for rule in chain.rules
            for match in rule.spec.matches
        )

    def restore(self, text: str, *, noflush: bool = True, counters: bool = False) -> None:
        """Load rules in iptables-save's format, each table all or nothing.

        Raises RestoreError (a UsageError) that names the line.
        """
        restore(self, text, noflush=noflush, counters=counters)

    def restore_in_steps(self, text: str) -> Iterator[None]:
        """Do ``restore`` with ``counters``, and with pauses in which others may change tables.

        The text must not name pending endpoint chains; they are removed with their Service chain.
        """
        return restore_in_steps(self, text)

    def insert(self, table: str, rules: Iterable[tuple[str, int, RuleSpec]]) -> None:
        """Insert kube-proxy's rules (chain, place from 1, content); raises UsageError.

        Either all of them are inserted, or none.
        """
        edit = TableEdit(self.table(table), self.sets, RuleOwner.KUBE_PROXY)
        for chain, number, spec in rules:
            edit.insert(chain, number, (spec,), (0, 0))
        edit.commit("RULE_INSERT", self.rules_changed)

    def make_chains(self, table: str, wanted: Mapping[str, ChainSource]) -> None:
        """Create or replace lazy chains."""
        make_chains(self, table, wanted)

    def make_service_chain(self, table: str, chain: str, wanted: EndpointChains) -> None:
        """Create or replace a lazy chain whose endpoint chains are created on first use."""
        make_service_chain(self, table, chain, wanted)

    def snapshot(self) -> tuple[TableInfo, ...]:
        """Return all tables as frozen records, in the order iptables-save prints them."""
        return tuple(
            TableInfo(
                name,
                tuple(
                    ChainInfo(
                        chain.name,
                        chain.policy,
                        chain.counter.packets,
                        chain.counter.bytes,
                        tuple(
                            RuleInfo(rule.spec.save(), rule.counter.packets, rule.counter.bytes)
                            for rule in chain.rules
                        ),
                    )
                    for chain in self.tables[name].ordered()
                ),
            )
            for name in TABLES
            if name in self.tables
        )

    # -- connections and time --------------------------------------------------------------------

    def address_gone(self, dev: str, ip: int) -> int:
        """Forget masqueraded connections that used an address the device lost; returns how many."""
        return self._forget(lambda c: c.masquerade_dev == dev and c.reply.dst == ip)

    def device_gone(self, dev: str) -> int:
        """Forget masqueraded connections of a device that went down; returns how many."""
        return self._forget(lambda c: c.masquerade_dev == dev)

    def _forget(self, predicate: Callable[[Connection], bool]) -> int:
        removed = [c for c in self.conntrack if predicate(c)]
        for connection in removed:
            self.conntrack.delete(connection)
        if removed:
            self.view.invalidate_flows()
        return len(removed)

    def get_timer(self) -> float | None:
        """Return when to call ``handle_timer``; None for never."""
        return self.conntrack.get_timer()

    def handle_timer(self) -> None:
        """Free what has expired."""
        self.conntrack.handle_timer()
