"""Combines the rulings of all policies on one flow, and describes the result."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.flows import DEFAULT_TIER, distance
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.agents.networkpolicy.core.flows import Flow, Ruling

_MAX_LISTED: Final = 3


def decisive(rulings: Iterable[Ruling]) -> list[Ruling]:
    """Return the rulings of the tier that decides, in their order; none if no tier does.

    The first action among them decides.  If none has an action, the tier drops the packet.
    """
    ordered = sorted(rulings, key=lambda each: (each.tier, each.rank, each.sort_name or each.name))
    passes: list[Ruling] = []
    for tier, members in groupby(ordered, lambda each: each.tier):
        group = [*members]
        first = next((each for each in group if each.action), None)
        if first and first.action == "pass":
            passes.append(first)
        elif first or not tier.passes:
            later = ordered[ordered.index(first or group[-1]) + 1 :]
            context = _overridden(first, later)
            context += "".join(f"; {_passed(each)}" for each in passes)
            return [each._replace(context=context) for each in group]
    # A packet that the last tier passes is allowed.
    return [each._replace(action="allow", passed=True) for each in passes[-1:]]


def _overridden(first: Ruling | None, later: Sequence[Ruling]) -> str:
    """Name the policies after the deciding one that would have decided otherwise."""
    if first is None or first.action == "deny":
        allowing = [each for each in later if each.action == "allow"]
        # A NetworkPolicy is the likeliest to have been written for this traffic.
        other = min(allowing, key=lambda each: each.kind != "NetworkPolicy", default=None)
        return f", before {other}, which allows it, is evaluated" if other else ""
    own = [each for each in later if each.kind == "NetworkPolicy"]
    if not own or first.kind == "NetworkPolicy" or any(each.action for each in own):
        return ""
    return f", which overrides {listed(map(str, own), _MAX_LISTED)}, where no rule allows it"


def _rule(ruling: Ruling) -> str:
    return f"rule {ruling.rule}" + (
        f' ("{printable(ruling.rule_name)}")' if ruling.rule_name else ""
    )


def _passed(ruling: Ruling) -> str:
    return f"{ruling} ({ruling.order}) passed it to the next tier in {_rule(ruling)}"


def decision(ruling: Ruling, flow: Flow, traffic: str) -> str:
    """Describe how the matching rule of a decisive ruling treats ``traffic``."""
    verb = "denies" if ruling.action == "deny" else "passes" if ruling.passed else "allows"
    policy = f"{ruling} ({ruling.order})" if ruling.order else str(ruling)
    return f"{policy} {verb} {traffic} in {flow.direction} {_rule(ruling)}{ruling.context}"


def shortfall(flow: Flow, rulings: Sequence[Ruling]) -> tuple[Ruling, str]:
    """Return the decisive ruling that comes closest to allowing a flow, and what it does."""
    closest = min(rulings, key=lambda each: (not each.misses, distance(each.misses)))
    does = f"isolates {flow.own.name} and allows no {flow.direction}"
    if misses := closest.misses:
        word = "to" if flow.direction == "ingress" else "from"
        wanted = " ".join(dict.fromkeys(each.wanted for each in misses))
        does = f"allows {flow.direction} {word} {flow.own.name} only {wanted}; "
        does += " and ".join(each.found for each in misses)
        if others := [each.name for each in rulings if each is not closest]:
            does += f" (no rule of {listed(others, _MAX_LISTED)} matches either)"
    if closest.tier != DEFAULT_TIER:
        does += f"; the default action of its tier ({closest.order}) denies it"
    return closest, does + closest.context


def admission(flow: Flow, rulings: Sequence[Ruling]) -> str:
    """Describe why decisive rulings allow a flow, unless the default tier alone explains it."""
    first = next((each for each in rulings if each.action), None)
    if not first or first.action != "allow":
        return ""
    if first.tier == DEFAULT_TIER and not (first.context or first.passed):
        return ""
    traffic = f"{flow.port_text} from {flow.source.name} to {flow.destination.name}"
    return f"{decision(first, flow, traffic)}."
