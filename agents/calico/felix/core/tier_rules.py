"""The rules of an endpoint's chain that evaluate its policies, tier by tier; pure.

Source: felix/rules/endpoints.go.  An endpoint whose policies are all in the default tier has the
rule comments that Calico wrote before it had tiers.
"""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING

from podwire.agents.calico.felix.core import names
from podwire.agents.calico.felix.core.rules import (
    ACCEPT_MARK,
    DROP,
    PASS_MARK,
    RETURN,
    Rule,
    clear_mark,
    jump,
    mark_clear,
    mark_set,
)
from podwire.agents.calico.resources.tiers import DEFAULT, resolve_tiers

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.agents.calico.felix.core.model import Policy
    from podwire.agents.calico.resources.tiers import Tier


def tier_rules(stored: Sequence[Tier], policies: Sequence[Policy], prefix: str) -> Iterator[Rule]:
    """Yield the jumps to sorted policies, whose chains have the ``prefix``."""
    tiers = resolve_tiers(stored, dict.fromkeys(each.tier for each in policies))
    is_tiered = [*tiers] != [DEFAULT.name]
    for name, group in groupby(policies, lambda each: each.tier):
        members = tuple(each.name for each in group)
        start = f"Start of tier {name}" if is_tiered else "Start of policies"
        yield Rule(action=clear_mark(PASS_MARK), comment=start)
        for policy in members:
            yield Rule(mark_clear(PASS_MARK), jump(names.limited(prefix, policy)))
            yield Rule(mark_set(ACCEPT_MARK), RETURN, "Return if policy accepted")
        if not tiers[name].passes:
            end = f"End of tier {name}. " if is_tiered else ""
            comment = f"{end}Drop if no policies passed packet"
            yield Rule(mark_clear(PASS_MARK), DROP, comment, members if is_tiered else None)
