"""The base of iptables extensions (matches and targets).

An extension is a frozen record of its options.  It is built from the options given on a command
line, prints itself as iptables-save and as ``iptables -L`` would, and compiles to a closure that
inspects packets.  State (counters of -m statistic, token buckets) lives in the closure, so that
equal rules are equal records.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, ClassVar, Final, NamedTuple, Protocol

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.packet import Drop, Packet

if TYPE_CHECKING:
    import random
    from typing import Self

    from podwire.emulator.net.stack.hooks import NamespaceView
    from podwire.emulator.net.stack.netfilter.conntrack.nat import Nat
    from podwire.emulator.net.stack.netfilter.matches.recent import RecentLists
    from podwire.emulator.net.stack.netfilter.sets.sets import IpSets
    from podwire.emulator.net.stack.sandbox import Chance
    from podwire.emulator.net.steps import ChainNote

# The values of ``Match.reads``.  The first includes devices, marks and the ctstate; the second
# adds the destination port.
READS_ADDRESSES: Final = 0
READS_DPORT: Final = 1
READS_SEGMENT: Final = 2


class ParameterError(UsageError):
    """A command line that iptables rejects before it asks the kernel; exit code 2."""


class Accept:
    """Type of the verdict that ends a table's traversal and lets the packet continue."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "ACCEPT"


ACCEPT_VERDICT = Accept()

PacketVerdict = Accept | Drop
Predicate = Callable[[Packet, str, str], bool]
# A target's result: a verdict, or None to continue with the next rule.
Action = Callable[[Packet, str, str], PacketVerdict | None]


class GivenOption(NamedTuple):
    """One option as typed: its canonical name, whether ``!`` preceded it, its values."""

    option: str
    inverted: bool
    values: tuple[str, ...]


class RuleScope(NamedTuple):
    """The parts of a rule that its extensions can depend on."""

    proto: int
    proto_inverted: bool
    version: int = 4


class RuleEnvironment(Protocol):
    """What compiled rules use of their namespace."""

    version: int
    clock: Callable[[], float]
    rng: random.Random
    view: NamespaceView
    nat: Nat
    recent: RecentLists
    sets: IpSets
    notes: dict[str, ChainNote]
    # None unless the packet is imagined; rules must then change no state.
    sandbox: Chance | None

    def owner_of(self, packet: Packet) -> tuple[int, int] | None:
        """Return the user and group of the socket that sent a packet; None without a socket."""

    def log_packet(
        self, prefix: str, packet: Packet, in_dev: str, out_dev: str, level: int, flags: int
    ) -> None:
        """Write a packet to the kernel log."""


class Extension:
    """Base of all matches and targets.

    ``options`` maps each option to the number of values it takes; ``aliases`` other spellings.
    """

    __slots__ = ()

    name: ClassVar[str]
    options: ClassVar[Mapping[str, int]] = {}
    aliases: ClassVar[Mapping[str, str]] = {}

    @classmethod
    def build(cls, given: Sequence[GivenOption], scope: RuleScope) -> Self:
        """Make the record; raises ParameterError with iptables' text."""
        raise AssertionError(f"{cls.__name__} has no build")

    def varied(self, option: str, value: str, scope: RuleScope) -> Self | None:
        """The same record with another value of one option, as ``build`` would make it.

        None if it has to be rebuilt.  Raises ParameterError.
        """
        return None

    def save(self) -> str:
        """Return the options as iptables-save prints them, without ``-m name``; "" for none."""
        return ""

    def listing(self, numeric: bool) -> str:
        """Return the text of ``iptables -L``; "" for none."""
        return ""

    def kernel_rejects(self, scope: RuleScope) -> bool:
        """True if the kernel would answer EINVAL for the extension in such a rule."""
        return False


class Match(Extension):
    """Decides whether a packet matches."""

    __slots__ = ()

    # Tables the kernel allows it in; empty means all.
    tables: ClassVar[frozenset[str]] = frozenset()

    @property
    def chains(self) -> frozenset[str]:
        """Built-in chains the kernel allows it to be reached from; empty means all."""
        return frozenset()

    @property
    def sets(self) -> tuple[str, ...]:
        """The IP sets it looks into: they must exist."""
        return ()

    @property
    def lists(self) -> tuple[str, ...]:
        """The lists of -m recent that it uses: they exist as long as a rule names them."""
        return ()

    def compile(self, env: RuleEnvironment) -> Predicate | None:
        """Return the closure, or None if every packet matches."""
        return None

    @property
    def needs_conntrack(self) -> bool:
        """True if the match looks at connections, so that they must be tracked."""
        return False

    @property
    def volatile(self) -> bool:
        """True if the answer may differ for the next packet of the same flow."""
        return False

    @property
    def reads(self) -> int:
        """How much of a TCP segment the answer may depend on."""
        return READS_SEGMENT


class Target(Extension):
    """Acts on a packet that matched a rule."""

    __slots__ = ()

    # Where the kernel allows it; empty means everywhere.
    tables: ClassVar[frozenset[str]] = frozenset()
    chains: ClassVar[frozenset[str]] = frozenset()

    def allowed_chains(self) -> frozenset[str]:
        """Return ``chains``, unless they depend on the options."""
        return self.chains

    def compile(self, env: RuleEnvironment) -> Action:
        raise AssertionError(f"{type(self).__name__} has no compile")

    @property
    def needs_conntrack(self) -> bool:
        return False


def single(given: Sequence[GivenOption], name: str) -> dict[str, GivenOption]:
    """Index options by name; an option given twice is iptables' error."""
    found: dict[str, GivenOption] = {}
    for item in given:
        if item.option in found:
            raise ParameterError(f'{name}: option "{item.option}" can only be used once.\n')
        found[item.option] = item
    return found


def require(found: Mapping[str, GivenOption], name: str, option: str) -> GivenOption:
    """Return a mandatory option or raise iptables' error."""
    item = found.get(option)
    if item is None:
        raise ParameterError(f'{name}: option "{option}" must be specified\n')
    return item
