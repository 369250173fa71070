"""Creates lazy chains, whose rules are parsed when a packet or a listing first needs them.

kube-proxy writes a chain for each endpoint of the cluster, and on any one node most are never used.
A ``LazyChain`` costs a few microseconds and about 300 bytes, a tenth of a parsed chain.

Chains of one kind differ only in addresses, names and comments.  The first is parsed immediately
with all checks, and its ``Shape`` represents the others.

A lazy Service chain also defers the creation of its endpoint chains.  Until it is read, or all
chains are listed, only their number is stored, so changing a thousand endpoints takes microseconds.
"""

from __future__ import annotations

import functools
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.stack.netfilter.checks import Bounds, height_of, shape_of
from podwire.emulator.net.stack.netfilter.edit import (
    MAX_RULES,
    NO_CHAIN,
    EditError,
    TableEdit,
    check_size,
)
from podwire.emulator.net.stack.netfilter.iptables.restore import read_rule, restore
from podwire.emulator.net.stack.netfilter.rules import Chain, LazyChain, Rule, Shape
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import RuleSpec, Table

# Cached shapes; a full cache is cleared.  kube-proxy has one for each protocol.
MAX_KINDS: Final = 16


class ChainSource(NamedTuple):
    """The source of a lazy chain; ``write`` returns the text of its rules, without ``-A CHAIN``."""

    kind: str
    write: Callable[[], Sequence[str]]


class EndpointChains(NamedTuple):
    """The rules of a chain that leads to many others of one kind, by a rule each.

    There are rules before those, which jump to ``jumps``.  ``write`` gives the ``number`` other
    chains, whose names begin with ``prefix``, the text of the first rules, and the rules that lead
    to those chains; ``like`` is one of them.
    """

    jumps: Sequence[str]
    number: int
    prefix: str
    like: ChainSource
    write: Callable[[], tuple[Mapping[str, ChainSource], Sequence[str], Sequence[RuleSpec]]]


def make_chains(netfilter: Netfilter, table_name: str, wanted: Mapping[str, ChainSource]) -> None:
    """Create or replace lazy user chains; raises RestoreError."""
    shapes = netfilter.shapes
    for name, (kind, write) in wanted.items():
        table = netfilter.tables.get(table_name)
        shape = shapes.get(kind)
        if table is None or shape is None or not _fits(table, name, shape):
            lines = [f"*{table_name}", f":{name} - [0:0]", *(f"-A {name} {r}" for r in write())]
            restore(netfilter, "\n".join([*lines, "COMMIT", ""]))
            _remember(netfilter, kind, netfilter.tables[table_name].present[name].rules)
            continue
        chain = table.present.get(name)
        if chain is None:
            chain = table.present[name] = Chain(name)
            chain.height, chain.bases = _bounds(table, shape)
            table.size += shape.size
            for jump in shape.jumps:
                table.references[jump] = table.references.get(jump, 0) + 1
        chain.lazy = _lazy(netfilter, name, shape, write)


def _fits(table: Table, name: str, shape: Shape) -> bool:
    """Report whether a chain can be created without parsing its rules."""
    chains = table.present
    old = chains.get(name)
    if old is not None and old.shape is not shape:
        return False
    return all(jump in chains for jump in shape.jumps) and table.size < MAX_RULES - shape.size


def _remember(netfilter: Netfilter, kind: str, rules: Sequence[Rule]) -> Shape:
    shapes = netfilter.shapes
    if len(shapes) >= MAX_KINDS:
        shapes.clear()
    shapes[kind] = shape_of(rules)
    return shapes[kind]


def _bounds(table: Table, shape: Shape, bases: frozenset[str] = frozenset()) -> Bounds:
    below = [height_of(table.present, jump) for jump in shape.jumps]
    return Bounds(0 if 0 in below else 1 + max(below, default=0), bases)


def make_service_chain(
    netfilter: Netfilter, table_name: str, name: str, wanted: EndpointChains
) -> None:
    """Create or replace a lazy Service chain; raises UsageError.

    A materialized chain of this name must be changed by an ordinary edit instead.
    """
    table = netfilter.tables[table_name]
    each = netfilter.shapes.get(wanted.like.kind) or _try(netfilter, table, wanted.like)
    references = dict.fromkeys((*wanted.jumps, *each.jumps), 0)
    if not table.present.keys() >= references.keys():
        raise EditError(NO_CHAIN)
    for jump in wanted.jumps:
        references[jump] += 1
    for jump in each.jumps:
        references[jump] += wanted.number
    size = len(wanted.jumps) + wanted.number * (1 + each.size)
    chain = table.present.get(name)
    if chain is None:
        check_size(table, size, "RULE_APPEND")
        chain = table.present[name] = Chain(name)
    else:
        former = table.pending[name]
        check_size(table, size - former.shape.size, "RULE_APPEND")
        table.count(former.shape.size, former.references, sign=-1)
    table.count(size, references)
    table.pending_prefixes[wanted.prefix] = None
    below = _bounds(table, each).height
    chain.height = below and 1 + below
    chain.lazy = table.pending[name] = LazyChain(
        Shape(size, tuple(references), each.limits, below),
        references,
        functools.partial(_materialize, netfilter, table, chain, each, wanted),
    )


def _try(netfilter: Netfilter, table: Table, source: ChainSource) -> Shape:
    """Validate a chain without creating it."""
    name = "TRIAL"
    specs = [spec for text in source.write() for spec in read_rule(netfilter, name, text)]
    edit = TableEdit(table, netfilter.sets)
    edit.declare(name, "-", None)
    edit.append(name, tuple(specs), (0, 0))
    edit.validate("RULE_APPEND")
    return _remember(netfilter, source.kind, [*map(Rule, specs)])


def _materialize(
    netfilter: Netfilter,
    table: Table,
    chain: Chain,
    each: Shape,
    wanted: EndpointChains,
) -> list[Rule]:
    """Create the endpoint chains of a Service chain and return its rules."""
    sources, texts, specs = wanted.write()
    first = [spec for text in texts for spec in read_rule(netfilter, chain.name, text)]
    del table.pending[chain.name]
    height, bases = _bounds(table, each, chain.bases)
    for name, source in sources.items():
        made = table.present[name] = Chain(name)
        made.height, made.bases = height, bases
        made.lazy = _lazy(netfilter, name, each, source.write)
    # Those that jump elsewhere are counted already.
    table.count(0, Counter(spec.jump for spec in specs))
    return [Rule(spec, owner=RuleOwner.KUBE_PROXY) for spec in (*first, *specs)]


def _lazy(
    netfilter: Netfilter, name: str, shape: Shape, write: Callable[[], Sequence[str]]
) -> LazyChain:
    return LazyChain(
        shape, _references(shape.jumps), functools.partial(_read, netfilter, name, write)
    )


@functools.lru_cache(MAX_KINDS)  # shared by all chains of a kind
def _references(jumps: tuple[str, ...]) -> Mapping[str, int]:
    return Counter(jumps)


def _read(netfilter: Netfilter, name: str, write: Callable[[], Sequence[str]]) -> list[Rule]:
    specs = (spec for text in write() for spec in read_rule(netfilter, name, text))
    return [Rule(spec, owner=RuleOwner.KUBE_PROXY) for spec in specs]
