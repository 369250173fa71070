"""Validates a changed table: chain depth, loops, and where matches and targets are allowed.

The kernel checks every reachable chain.  To keep the cost proportional to the change, each chain
stores two bounds from the last check: ``height``, the maximum depth reachable from it, and
``bases``, the built-in chains that may reach it.  A change that keeps heights within their bounds
does not need to check the other chains.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.stack.netfilter.rules import Chain, Shape

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.emulator.net.stack.netfilter.rules import Rule

# The maximum depth of nested chains (NFT_JUMP_STACK_SIZE).
MAX_JUMP_DEPTH: Final = 16


class Bounds(NamedTuple):
    """What is known of a chain, see above."""

    height: int
    bases: frozenset[str]


# Of chains that packets cannot reach.
UNKNOWN: Final = Bounds(0, frozenset())


class ChainCheckError(Exception):
    """The kernel rejects the table; ``path`` are the chains from the built-in one."""

    def __init__(self, reason: str, path: Iterable[str]) -> None:
        super().__init__(reason)
        self.path = tuple(path)


class _Links(NamedTuple):
    """What rules mean for the table: chains they jump to, and built-in chains they are limited to.

    ``limits`` are sets of built-in chains, of which all may lead here.  Packets get ``below``
    chains deeper at least.
    """

    jumps: tuple[str, ...]
    limits: tuple[frozenset[str], ...]
    below: int = 0

    @classmethod
    def of(cls, rules: Iterable[Rule]) -> _Links:
        jumps: dict[str, None] = {}
        limits: dict[frozenset[str], None] = {}
        for rule in rules:
            spec = rule.spec
            for match in spec.matches:
                if match.chains:
                    limits[match.chains] = None
            if spec.target is None:
                if chain := spec.next_chain:
                    jumps[chain] = None
            elif allowed := spec.target.allowed_chains():
                limits[allowed] = None
        return cls(tuple(jumps), tuple(limits))

    @classmethod
    def of_chain(cls, chain: Chain, added: Iterable[Rule] = ()) -> _Links:
        """Those of a chain that also gets other rules."""
        shape = chain.shape
        if shape is None or added:
            return cls.of([*chain.rules, *added])
        return cls(shape.jumps, shape.limits, shape.below)


def shape_of(rules: Sequence[Rule]) -> Shape:
    """What these rules mean to their table."""
    jumps = tuple(chain for rule in rules if (chain := rule.spec.next_chain))
    return Shape(len(rules), jumps, _Links.of(rules).limits)


def height_of(chains: Mapping[str, Chain], name: str, depth: int = 0) -> int:
    """How many chains deep a packet can get from this one, also if nothing leads to it.

    0 if that is unknown because of a loop.
    """
    chain = chains[name]
    if not chain.height and depth < MAX_JUMP_DEPTH:
        links = _Links.of_chain(chain)
        below = [height_of(chains, jump, depth + 1) for jump in links.jumps]
        chain.height = 0 if 0 in below else 1 + max([links.below, *below])
    return chain.height


def bounds_after(
    chains: Mapping[str, Chain], added: Mapping[str, Iterable[Rule]]
) -> dict[str, Bounds] | None:
    """Check a change by its new rules; return the bounds that differ, or None if it takes more.

    ``added`` has the new rules of all chains that are new or changed.
    """
    links = {name: _Links.of(rules) for name, rules in added.items()}
    heights: dict[str, int] = {}

    def height(name: str, depth: int) -> int:
        """0 if it is unknown, also for loops."""
        if name in chains:
            return chains[name].height
        if name not in heights:
            heights[name] = 0
            if depth < MAX_JUMP_DEPTH:
                below = [height(follower, depth + 1) for follower in links[name].jumps]
                heights[name] = 0 if 0 in below else 1 + max(below, default=0)
        return heights[name]

    for name in added:
        if name in chains and chains[name].height:
            for follower in links[name].jumps:
                if not 0 < height(follower, 1) < chains[name].height:
                    return None
    bases: dict[str, frozenset[str]] = {}
    pending = [(name, chains[name].bases) for name in added if name in chains]
    while pending:
        name, leading = pending.pop()
        if not leading:
            continue
        if not height(name, 0):
            return None
        grown = bases.get(name)
        known = links.get(name)
        if known is None or (grown is not None and name in chains):
            # A chain that packets can now reach in other ways: all its rules matter.
            known = _Links.of_chain(chains[name], added.get(name, ()))
        if not all(leading <= allowed for allowed in known.limits):
            return None
        for follower in known.jumps:
            before = bases.get(follower)
            if before is None:
                before = chains[follower].bases if follower in chains else frozenset()
            if not leading <= before:
                # The chains of endpoints share their set.
                bases[follower] = before | leading if before else leading
                pending.append((follower, bases[follower]))
    new = {name: Bounds(height(name, 0), frozenset()) for name in added if name not in chains}
    return new | {name: Bounds(height(name, 0), found) for name, found in bases.items()}


def all_bounds(
    builtins: Iterable[str], rules_of: Mapping[str, Chain | Iterable[Rule]]
) -> dict[str, Bounds]:
    """Check all chains that packets can reach; raises ChainCheckError."""
    links = {
        name: _Links.of_chain(rules) if isinstance(rules, Chain) else _Links.of(rules)
        for name, rules in rules_of.items()
    }
    found: dict[str, Bounds] = {}
    for base in builtins:
        for name, height in _descend(base, links.__getitem__).items():
            bases = found[name].bases if name in found else frozenset()
            found[name] = Bounds(height, bases | {base})
    return found


def _descend(base: str, links: Callable[[str], _Links]) -> dict[str, int]:
    """The heights of all chains that can be reached from a built-in one."""
    height_of: dict[str, int] = {}
    path: list[str] = []

    def height(name: str) -> int:
        known = height_of.get(name)
        if known is not None and len(path) + known <= MAX_JUMP_DEPTH:
            return known
        if name in path or len(path) >= MAX_JUMP_DEPTH:
            raise ChainCheckError("Too many links", path)
        path.append(name)
        jumps, limits, below = links(name)
        if any(base not in allowed for allowed in limits):
            raise ChainCheckError("Invalid argument", path)
        if len(path) + below > MAX_JUMP_DEPTH:
            raise ChainCheckError("Too many links", path)
        result = 1 + max([below, *map(height, jumps)])
        path.pop()
        height_of[name] = result
        return result

    height(base)
    return height_of
