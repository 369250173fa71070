"""Chains whose rules are read when they are first needed.

kube-proxy has a chain for each endpoint of a cluster, and of most of them no packet comes by on a
node, nor does anybody list them.  Such a chain costs a few microseconds and some 300 bytes, a tenth
of what it does once its rules are read.

Chains of one kind differ in addresses, names and comments alone.  The first one is read at once,
with all checks, and shows what the others mean to their table.

Nor does anybody ask for them before the chain of the Service that leads to them.  So this one can
bring them (``Branches``): as long as nobody reads it, or looks for all chains of the table, there
is only their number, and a change of a thousand endpoints costs a few microseconds.
"""

from __future__ import annotations

import functools
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.stack.netfilter.checks import Bounds, height_of, shape_of
from podwire.emulator.net.stack.netfilter.edit import (
    MAX_RULES,
    NO_CHAIN,
    RefusalError,
    TableEdit,
    check_size,
)
from podwire.emulator.net.stack.netfilter.iptables.restore import read_rule, restore
from podwire.emulator.net.stack.netfilter.rules import Chain, Rule, Shape, Unread

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import RuleSpec, Table

# Kinds that are kept; then it starts anew.  kube-proxy has one for each protocol.
MAX_KINDS: Final = 16


class LateChain(NamedTuple):
    """A chain to make; ``write`` gives the text of its rules, without ``-A CHAIN``."""

    kind: str
    write: Callable[[], Sequence[str]]


class Branches(NamedTuple):
    """The rules of a chain that leads to many others of one kind, by a rule each.

    There are rules before those, which jump to ``jumps``.  ``write`` gives the ``number`` other
    chains, whose names begin with ``prefix``, the text of the first rules, and the rules that lead
    to those chains; ``like`` is one of them.
    """

    jumps: Sequence[str]
    number: int
    prefix: str
    like: LateChain
    write: Callable[[], tuple[Mapping[str, LateChain], Sequence[str], Sequence[RuleSpec]]]


def make_chains(netfilter: Netfilter, table_name: str, wanted: Mapping[str, LateChain]) -> None:
    """Make user chains, or replace those that exist; raises RestoreError."""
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
        chain.unread = Unread(shape, functools.partial(_read, netfilter, name, write))


def _fits(table: Table, name: str, shape: Shape) -> bool:
    """Whether a chain can be made without a look at its rules."""
    chains = table.present
    old = chains.get(name)
    if old is not None and (old.unread is None or old.unread.shape is not shape):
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


def make_branches(netfilter: Netfilter, table_name: str, name: str, wanted: Branches) -> None:
    """Make a user chain that brings others, or replace such a one; raises UsageError.

    A chain of this name whose rules were read is for those who change rules.
    """
    table = netfilter.tables[table_name]
    each = netfilter.shapes.get(wanted.like.kind) or _try(netfilter, table, wanted.like)
    references = dict.fromkeys((*wanted.jumps, *each.jumps), 0)
    if not table.present.keys() >= references.keys():
        raise RefusalError(NO_CHAIN)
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
        former = table.bringing[name]
        check_size(table, size - former[0], "RULE_APPEND")
        table.count(*former, sign=-1)
    table.count(size, references)
    table.bringing[name] = size, references
    table.brought[wanted.prefix] = None
    below = _bounds(table, each).height
    chain.height = below and 1 + below
    chain.unread = Unread(
        Shape(size, tuple(references), each.limits, below),
        functools.partial(_branch, netfilter, table, chain, each, wanted),
    )


def _try(netfilter: Netfilter, table: Table, late: LateChain) -> Shape:
    """Check a chain as if it were made."""
    name = "TRIAL"
    specs = [spec for text in late.write() for spec in read_rule(netfilter, name, text)]
    edit = TableEdit(table, netfilter.sets)
    edit.declare(name, "-", None)
    edit.append(name, tuple(specs), (0, 0))
    edit.validate("RULE_APPEND")
    return _remember(netfilter, late.kind, [*map(Rule, specs)])


def _branch(
    netfilter: Netfilter,
    table: Table,
    chain: Chain,
    each: Shape,
    wanted: Branches,
) -> list[Rule]:
    """Make the chains that a chain brings; return its rules."""
    brought, texts, specs = wanted.write()
    first = [spec for text in texts for spec in read_rule(netfilter, chain.name, text)]
    del table.bringing[chain.name]
    height, bases = _bounds(table, each, chain.bases)
    for name, late in brought.items():
        made = table.present[name] = Chain(name)
        made.height, made.bases = height, bases
        made.unread = Unread(each, functools.partial(_read, netfilter, name, late.write))
    # Those that jump elsewhere are counted already.
    table.count(0, Counter(spec.jump for spec in specs))
    return [*map(Rule, first), *map(Rule, specs)]


def _read(netfilter: Netfilter, name: str, write: Callable[[], Sequence[str]]) -> list[Rule]:
    return [Rule(spec) for text in write() for spec in read_rule(netfilter, name, text)]
