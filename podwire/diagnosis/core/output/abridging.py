"""Shortens the printed path of a trace that would not fit on a terminal's screen."""

from __future__ import annotations

from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.output.repetitions import machines_text

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.diagnosis.core.output.stages import Stage

SCREEN_LINES: Final = 24
# Of a text that is too long even with its shortest path.
MAX_NOTES_SHOWN: Final = 3
# The kinds of stages that only move a packet towards its destination.
_HOPS: Final = ("route", "wire", "router", "relay", "tunnel")
# The kinds of stages that follow a connection that works.
_OF_REQUESTS: Final = ("request", "listener", "rule", "backend")


def fitted(stages: list[Stage], lines: int) -> list[Stage]:
    """Omit repetitive stages, the least informative first, until there are at most ``lines``.

    A stage at which the attempt fails always stays, so the result can still be too long.
    """
    steps: tuple[Callable[[list[Stage]], list[Stage]], ...] = (
        _without_reply_routers,
        _without_working_hops,
        partial(_merged, kind="relay"),
        partial(_merged, kind="router"),
        _without_replies_of_proxies,
    )
    for shorten in steps:
        if len(stages) <= lines:
            break
        stages = shorten(stages)
    return stages


def _without_reply_routers(stages: list[Stage]) -> list[Stage]:
    """Omit the routers of each reply that arrives, whose own stage lists them."""
    kept: list[Stage] = []
    for stage in stages:
        if stage["kind"] == "reply" and not stage["dropped"]:
            while kept and (kept[-1]["kind"], kept[-1]["direction"]) == ("router", "reply"):
                kept.pop()
        kept.append(stage)
    return kept


def _without_working_hops(stages: list[Stage]) -> list[Stage]:
    """Omit the hops of the connections that reach a proxy, or a server that rejects the request."""
    if stages and stages[-1]["dropped"] and stages[-1]["kind"] in _OF_REQUESTS:
        return _without(_HOPS, stages, end=len(stages))
    return _without(_HOPS, stages, end=_last_proxy(stages))


def _without_replies_of_proxies(stages: list[Stage]) -> list[Stage]:
    """Omit how the connections to proxies are completed, since the failure lies behind them."""
    return _without(("masquerade", "reply"), stages, end=_last_proxy(stages))


def _last_proxy(stages: Sequence[Stage]) -> int:
    return max((index for index, each in enumerate(stages) if each["kind"] == "proxy"), default=0)


def _without(kinds: Sequence[str], stages: list[Stage], end: int) -> list[Stage]:
    """Omit the stages of some kinds before the index ``end``, unless they fail."""
    kept = [stage for stage in stages[:end] if stage["kind"] not in kinds or stage["dropped"]]
    return kept + stages[end:]


def _merged(stages: list[Stage], kind: str) -> list[Stage]:
    """Merge each run of stages of a kind, except for its last one, which may be to blame."""
    merged: list[Stage] = []
    for (run_kind, _), group in groupby(stages, lambda stage: (stage["kind"], stage["direction"])):
        run = list(group)
        if run_kind != kind or len(run) < 3:
            merged += run
            continue
        summary = f"forwards it through {machines_text([stage['node'] for stage in run[1:]])}"
        merged += [{**run[0], "summary": summary}, run[-1]]
    return merged


def fitted_notes(notes: Sequence[str], lines: int) -> Sequence[str]:
    """Return the notes if they fit into ``lines``, otherwise the first ones and a count."""
    shown = max(lines - 1, MAX_NOTES_SHOWN)
    if len(notes) <= shown + 1:
        return notes
    return [*notes[:shown], f"{len(notes) - shown} more, which '-v' lists"]
