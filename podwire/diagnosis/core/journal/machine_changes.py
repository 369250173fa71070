"""Reads the journals of machines: which command made a deviation, and what users had built.

A deviation says how a kernel differs from the cluster file.  The journal adds two things.  It says
*when* each deviation came about, and what was there before.  And it knows the state that is no
deviation because it is gone: a route, rule or address that one command added and a later one
removed or replaced.  Such an effect is a *removal*.
"""

from __future__ import annotations

import math
from itertools import pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.obstacle import MAX_REPAIRED
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.host.control.node_changes import ChangeKey

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_changes import KernelEffect, NodeChange
    from podwire.emulator.host.control.node_state import Mismatch, Route

# The same change on another machine belongs to one mistake if it was made at most this long apart.
SAME_MISTAKE_S: Final = 120.0
# Commands that are at most this long apart are one step, as in a script.
TOGETHER_S: Final = 1.0
MAX_SHOWN_COMMAND: Final = 120
# By the kind of a deviation, the kind of the effects that can make it.
_EFFECT_KINDS: Final = {
    **dict.fromkeys(("route", "foreign-route"), "route"),
    **dict.fromkeys(("ip-rule", "foreign-rule"), "ip-rule"),
    **dict.fromkeys(("address", "foreign-address"), "address"),
    **{kind: kind for kind in ("device", "sysctl", "neighbour", "fdb", "set")},
}


class Made(NamedTuple):
    """One effect of a change that is still in effect on ``node``, ``age_s`` seconds ago.

    With ``is_removal``, what was there before had been put there by an earlier command.  If the
    effect has returned to the state before that command, ``lifetime_s`` is the time between both.
    """

    node: str
    change: NodeChange
    effect: KernelEffect
    age_s: float
    is_removal: bool
    lifetime_s: float = math.inf

    @property
    def netns(self) -> str:
        """The namespace of the effect."""
        return self.effect["netns"] or self.change["netns"]

    @property
    def has_replaced_route(self) -> bool:
        """Whether the change has only put one route in the place of another."""
        effect, is_alone = self.effect, len(self.change["effects"]) == 1
        is_single = "; " not in effect["before"] + effect["after"]
        has_both = bool(effect["before"] and effect["after"])
        return effect["kind"] == "route" and is_alone and is_single and has_both

    @property
    def key(self) -> ChangeKey:
        """The key of the change."""
        change = self.change
        return ChangeKey(self.node, change["time"], change["netns"], tuple(change["command"]))


def _index(evidence: Evidence) -> Mapping[tuple[str, str], Sequence[Made]]:
    """Return the effects by machine and namespace, newest first."""
    found: dict[tuple[str, str], list[Made]] = {}
    for name, node in evidence.nodes.items():
        if node["history"] is None:
            continue
        for made in _effects(name, node["history"]["changes"], node["history"]["now"]):
            if made.change["is_in_effect"] and made.effect["version"] in (0, evidence.version):
                found.setdefault((name, made.netns), []).append(made)
    return {key: made[::-1] for key, made in found.items()}


def _effects(node: str, changes: Sequence[NodeChange], now: float) -> Iterator[Made]:
    # The values that commands have set, with their times, and the ones that each subject had first.
    built: dict[tuple[str, ...], float] = {}
    original: set[tuple[str, ...]] = set()
    for change in changes:
        for effect in change["effects"]:
            subject = (effect["netns"] or change["netns"], effect["kind"], effect["subject"])
            before, after = (*subject, effect["before"]), (*subject, effect["after"])
            is_removal = bool(effect["before"]) and before in built
            is_reversal = is_removal and after in original
            lifetime_s = change["time"] - built[before] if is_reversal else math.inf
            yield Made(node, change, effect, now - change["time"], is_removal, lifetime_s)
            if not is_removal:
                original.add(before)
            # Repairing the original state builds nothing.
            if after not in original:
                built[after] = change["time"]


def made_in(key: tuple[str, str], evidence: Evidence) -> Sequence[Made]:
    """Return the effects in a namespace, given by its machine and name, newest first."""
    return evidence.derived(_index).get(key, ())


def all_removals(evidence: Evidence) -> list[Made]:
    """Return the removals on all machines, newest first."""
    removals = (e for made in evidence.derived(_index).values() for e in made if e.is_removal)
    return sorted(removals, key=lambda made: made.age_s)


def origin_of(deviation: Mismatch, key: tuple[str, str], evidence: Evidence) -> Made | None:
    """Return the newest effect that has made a deviation in a namespace, or None."""
    kind = _EFFECT_KINDS.get(deviation["kind"])
    for made in made_in(key, evidence):
        if made.effect["kind"] == kind and _has_made(made.effect, deviation):
            return made
    return None


def _has_made(effect: KernelEffect, deviation: Mismatch) -> bool:
    if effect["kind"] == "address":
        return effect["subject"] in (deviation["wanted"], deviation["found"])
    if effect["subject"] != deviation["subject"]:
        return False
    if deviation["kind"] == "ip-rule":
        # A user may have moved the missing rule to another preference before it was deleted.
        is_same_rule = effect["before"].partition(": ")[2] == deviation["wanted"].partition(": ")[2]
        return is_same_rule and not effect["after"]
    if effect["kind"] == "ip-rule":
        return effect["after"] == deviation["found"]
    if effect["kind"] == "device":
        aspect = {"mac": "address", "missing": "type"}.get(deviation["aspect"], deviation["aspect"])
        return any(effect[side].startswith(aspect) for side in ("before", "after"))
    if deviation["kind"] == "foreign-route":
        table = effect["after"].partition(" table ")[2].partition(" ")[0] or "main"
        return bool(effect["after"]) and table == deviation["table"]
    return True


def has_removals(made: Made, evidence: Evidence) -> bool:
    """Return whether the change of an effect has removed anything that a user had built."""
    siblings = made_in((made.node, made.netns), evidence)
    return any(each.is_removal and each.change is made.change for each in siblings)


def parse_route(prefix: str, text: str) -> Route:
    """Return the route that ``ip route`` prints as ``text``; of several next hops, the first."""
    words = text.split(" ")
    following = dict(reversed([*pairwise(words)]))
    return {
        "dst": prefix,
        "via": following.get("via", ""),
        "device": following.get("dev", ""),
        "type": words[0] if words[0].isalpha() and words[0] != "default" else "unicast",
        "protocol": following.get("proto", ""),
        "table": following.get("table", "main"),
    }


def shown_command(change: NodeChange) -> str:
    """Return a change's command for a sentence, in quotes."""
    if change["kind"] == "file":
        return f"an edit of {change['command'][-1]}"
    text = str(Command.of(change["command"]))
    return f"'{text}'" if len(text) <= MAX_SHOWN_COMMAND else f"'{text[:MAX_SHOWN_COMMAND]}...'"


def undo_line(node: str, change: NodeChange) -> str:
    """Return the command line for the host that takes a change back; "" if there is none."""
    return " && ".join(str(suggest("exec", node, "--", *argv)) for argv in change["undo"])


def undo_everywhere(node: str, change: NodeChange, evidence: Evidence) -> str:
    """Return the undo of a change, and of the same one if it was made on other machines too."""
    changes = [(node, change), *((e.node, e.change) for e in repetitions(node, change, evidence))]
    return " && ".join(filter(None, (undo_line(*each) for each in changes)))


def repetitions(node: str, change: NodeChange, evidence: Evidence) -> list[Made]:
    """Return an effect of the same change for each other machine that a remedy repairs."""
    found = []
    age_s = evidence.history_of(node)["now"] - change["time"]
    for (other, netns), effects in evidence.derived(_index).items():
        if other == node or netns != change["netns"]:
            continue
        for made in effects:
            is_same = made.change["effects"] == change["effects"]
            if is_same and abs(made.age_s - age_s) <= SAME_MISTAKE_S:
                found.append(made)
                break
    return found[: MAX_REPAIRED - 1]
