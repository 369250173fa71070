"""Formats the list of messages (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.testing.messages.preview import shortened
from podwire.testing.messages.selection import folded, select, with_single_gaps_filled

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Sequence

    from podwire.testing.messages.entries import Entry
    from podwire.testing.messages.timescale import Timescale

# Longer pairs of names are not aligned with the others.
MAX_ROUTE_WIDTH: Final = 40


def short_lines(entries: Sequence[Entry], scale: Timescale) -> tuple[list[str], bool]:
    """Return the lines of the entries that matter most, and whether they show everything."""
    fewer = folded(entries)
    chosen = with_single_gaps_filled(fewer, select(fewer))
    lines = _lines(fewer, chosen, scale, shortened)
    total = sum(each.count + each.discarded_before for each in entries)
    if omitted := total - sum(each.count for each in chosen):
        lines.append(f"{omitted} of {counted(total, 'message')} omitted.")
    is_cut = any(shortened(text) != text for each in chosen for text in (each.text, each.reply))
    return lines, len(chosen) == len(entries) and not is_cut


def complete_lines(entries: Sequence[Entry], scale: Timescale) -> list[str]:
    """Return the lines of all entries, with their whole previews."""
    return _lines(entries, set(entries), scale, lambda text: text)


def _lines(
    entries: Sequence[Entry], chosen: Container[Entry], scale: Timescale, fit: Callable[[str], str]
) -> list[str]:
    shown = [entry for entry in entries if entry in chosen]
    times = {entry: scale.format(entry.moment.at, is_precise=True) for entry in shown}
    time_width = max(map(len, times.values()), default=0)
    route_width = min(MAX_ROUTE_WIDTH, max((len(_route(entry)) for entry in shown), default=0))
    indent = " " * (time_width + 2)
    # The two entries of a late message have the same number.
    numbers: dict[Entry, int] = {}
    lines = []
    omitted_messages = omitted_events = 0
    for entry in entries:
        omitted_messages += entry.discarded_before
        if entry not in chosen:
            omitted_messages += entry.count
            omitted_events += not entry.sender
            continue
        if omitted_messages or omitted_events:
            lines.append(indent + _gap(omitted_messages, omitted_events))
            omitted_messages = omitted_events = 0
        time = f"{times[entry]:>{time_width}}"
        if not entry.sender:
            lines.append(f"{time}  == {entry.text}")
            continue
        lines.append(f"{time}  {_route(entry):<{route_width}}  {_message(entry, scale, fit)}")
        if entry.partner is not None:
            number = numbers.get(entry.partner) or numbers.setdefault(entry, len(numbers) + 1)
            lines.append(f"{indent}  ! #{number} {entry.note}")
        elif entry.note:
            lines.append(f"{indent}  ! {entry.note}")
    if omitted_messages or omitted_events:
        lines.append(indent + _gap(omitted_messages, omitted_events))
    return lines


def _route(entry: Entry) -> str:
    return f"{entry.sender} → {entry.receiver}" if entry.sender else ""


def _message(entry: Entry, scale: Timescale, fit: Callable[[str], str]) -> str:
    text = fit(entry.text)
    if entry.reply:
        text += f"  ⇒ {fit(entry.reply)}"
    if entry.request:
        text += f"  (reply to {fit(entry.request)})"
    if entry.repeats > 1:
        text += f"  ({entry.repeats} times until {scale.format(entry.until, is_precise=True)})"
    return text


def _gap(messages: int, events: int) -> str:
    parts = [counted(messages, "message")] if messages else []
    if events:
        parts.append(counted(events, "other event"))
    return f"… {' and '.join(parts)}"
