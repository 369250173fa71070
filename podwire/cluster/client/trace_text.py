"""Renders the steps of one probe, for ``podwire trace -v``.

There is a heading for each node or pod, a line for each step, and the packet, as tcpdump prints it,
whenever it changed.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.net.steps import MatchedRule

    Step = Mapping[str, Any]

# Steps that change the packet.  The changed packet is printed after them; for other steps, the
# packet is printed first.
_CHANGES: Final = ("nat", "encap", "decap")
_CONNTRACK: Final = "conntrack "
# The first step of a packet.
_SENT: Final = "locally generated"


def render(steps: Sequence[Step], pods: Mapping[str, str]) -> str:
    """The text of ``steps``, oldest first; ``pods`` gives a namespace's pod by the netns name."""
    steps, again = _without_repetitions(steps)
    lines: list[str] = []
    place, shown = ("", ""), ""
    previous: Step | None = None
    for step in steps:
        here = (step["node"], step["netns"])
        if here != place or _came_back(previous, step):
            lines += ["", heading(step, pods)]
            place, shown = here, ""
        packet = f"{step['packet'].removeprefix('IP ')}, ttl {step['ttl']}"
        line = _line(step)
        if step["stage"] in _CHANGES:
            lines += [line, f"      {packet}"]
        elif packet != shown:
            lines += [f"      {packet}", line]
        else:
            lines.append(line)
        shown, previous = packet, step
    if again:
        lines += ["", f"The probe was sent {again + 1} times; only the first is shown."]
    return "\n".join(map(printable, lines)) + "\n"


def _came_back(previous: Step | None, step: Step) -> bool:
    """True if the packet left the node by its NIC and came back: outside, nothing is traced."""
    return (
        previous is not None
        and previous["stage"] == step["stage"] == "device"
        and previous["detail"] == "eth0 transmits"
        and step["detail"] == "eth0 receives"
    )


def heading(step: Step, pods: Mapping[str, str]) -> str:
    """Where a step happened: ``node-0``, or ``node-0, pod web-7995b8d97d-5w2kh``."""
    netns = step["netns"]
    if netns == "root":
        return str(step["node"])
    if netns in pods:
        return f"{step['node']}, pod {pods[netns]}"
    return f"{step['node']}, netns {netns}"


def last_seen(steps: Sequence[Step], pods: Mapping[str, str]) -> str:
    """Where an unanswered probe was seen last, in one line."""
    steps, _ = _without_repetitions(steps)
    if not steps:
        return "the probe was not seen on any node"
    last = steps[-1]
    text = f"last seen on {heading(last, pods)}: {step_detail(last)}"
    before = steps[-2] if len(steps) > 1 else last
    if last["stage"] == "device" and before["stage"] == "neigh":
        text += f", to {before['detail'].split(' dev ')[0]}"
    return text


def _without_repetitions(steps: Sequence[Step]) -> tuple[list[Step], int]:
    """The steps of the first transmission, and the number of retransmissions."""
    if not steps:
        return [], 0
    first = steps[0]
    repeated = [
        number
        for number, step in enumerate(steps)
        if number
        and step["detail"] == _SENT
        and all(step[key] == first[key] for key in ("node", "netns", "packet"))
    ]
    return list(steps[: repeated[0]] if repeated else steps), len(repeated)


def step_detail(step: Step) -> str:
    """Return the detail of a step; a node marks an injected fault without naming its cluster."""
    detail = step["detail"].removesuffix("podwire heal)")
    return detail if detail == step["detail"] else f"{detail}{suggest('heal')})"


def _line(step: Step) -> str:
    stage, detail = step["stage"], step_detail(step)
    if stage == "hook":
        stage = "conntrack" if detail.startswith(_CONNTRACK) else "rule"
        detail = detail.removeprefix(_CONNTRACK)
    return f"{stage:>11}  {detail}"


def comments(rule: MatchedRule, hidden_comments: str) -> str:
    """Return the comments of a rule as the end of a line, except those that match the pattern."""
    texts = rule["comment"].split("; ")
    shown = [text for text in texts if text and not re.fullmatch(hidden_comments, text)]
    return f"  # {'; '.join(shown)}" if shown else ""
