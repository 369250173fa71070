"""Merges a test's faults with the events that matter (pure)."""

from __future__ import annotations

import math
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.diagnosis.core.views.objects import label
from podwire.emulator.kube.client.meta import parse_time
from podwire.testing.report.containers import exit_of, statuses

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.journal import Journal
    from podwire.testing.messages.timescale import Timescale
    from podwire.testing.serving.supervision import Teardown

# The most lines shown: for the starts and ends of faults, and for all other entries.
MAX_FAULTS: Final = 40
MAX_EVENTS: Final = 20
MIN_TIME_WIDTH: Final = 8
# For this long, a new system pod fails probes and loses packets.
STARTUP_S: Final = 5.0
# Events of type Normal that are not routine.
NOTABLE: Final = frozenset(("NodeNotReady", "TaintManagerEviction", "Preempted", "SandboxChanged"))
NO_TEARDOWNS: Final[Mapping[str, Teardown]] = MappingProxyType({})


class _Entry(NamedTuple):
    """An event, or the exit or restart of a container; ``about`` names its object."""

    at: float
    about: str
    text: str
    kind: Literal["event", "back-off", "exit", "restart"]


def timeline(
    journal: Journal,
    events: Iterable[Object],
    pods: Iterable[Object],
    scale: Timescale,
    teardowns: Mapping[str, Teardown] = NO_TEARDOWNS,
) -> list[str]:
    """Return the lines in order; ``pods`` may have several versions of each pod.

    ``teardowns`` has Unix times, by the UID of a pod.  What follows them is omitted.
    """
    own = [*journal.entries]
    omitted = journal.added - len(own)

    # The API truncates times to seconds.  Within a second, a container's runs give the order.
    ranks = {
        each: math.inf if each.kind == "back-off" else -1
        for each in _events(events, scale, journal.revision, teardowns)
    }
    for pod in pods:
        end = teardowns.get(pod["metadata"].get("uid", ""))
        for entry, rank in _exits(pod, scale.start):
            if end is None or entry.at < int(end.at) or rank < end.earlier_events:
                ranks[entry] = min(rank, ranks.get(entry, rank))
    others = sorted(ranks, key=lambda each: (each.at, ranks[each], f"{each.about}: {each.text}"))
    omitted += max(0, len(own) - MAX_FAULTS) + max(0, len(others) - MAX_EVENTS)
    kept = own[-MAX_FAULTS:]
    latest: dict[str, float] = {}
    for at, about, text, kind in others[-MAX_EVENTS:]:
        # An effect must follow its fault, and the earlier entries about its object.
        causes = [t for t, _ in own if at <= t < at + 1] or [at]
        when = max(causes) if kind == "restart" else min(causes)
        if kind == "exit":
            when = next((t for t in causes if t in journal.kills), when)
        latest[about] = max(when, latest.get(about, when))
        kept.append((latest[about], f"{about}: {text}"))
    if not kept:
        return []
    kept = sorted([*scale.beginnings()[-MAX_FAULTS:], *kept], key=lambda entry: entry[0])
    width = max(MIN_TIME_WIDTH, *(len(scale.format(at)) for at, _ in kept))
    lines = [f"{scale.format(at):>{width}}  {text}" for at, text in kept]
    return [f"({omitted} earlier entries omitted)", *lines] if omitted else lines


def _is_notable(event: Object) -> bool:
    # Each deletion of a pod has the reason Killing too; only the kubelet's message differs.
    is_probe_kill = event.get("reason") == "Killing" and " probe" in event.get("message", "")
    return event.get("type") == "Warning" or event.get("reason") in NOTABLE or is_probe_kill


def _events(
    events: Iterable[Object], scale: Timescale, revision: int, teardowns: Mapping[str, Teardown]
) -> Iterator[_Entry]:
    start = scale.start
    for event in events:
        if not _is_notable(event):
            continue
        last = parse_time(event.get("lastTimestamp") or event.get("eventTime"))
        if last < int(start) or int(event["metadata"]["resourceVersion"]) <= revision:
            continue
        first, about = parse_time(event.get("firstTimestamp")) or last, event["involvedObject"]
        if f'pods "{about.get("name")}" not found' in event.get("message", ""):
            continue  # the kubelet has not yet learned that the pod was deleted
        if (end := teardowns.get(about.get("uid", ""))) is not None:
            # Within the teardown's second, an event can be the effect of an earlier exit.
            was_running = end.earlier_events % 2 == 1
            if first > end.at or (first == int(end.at) and was_running):
                continue
        is_starting = about.get("namespace") == "kube-system" and last < start + STARTUP_S
        if is_starting and event.get("reason") == "Unhealthy" and not revision:
            continue
        name = f"{about.get('kind', '').lower()}/{label({'metadata': about})}"
        text = f"{event.get('reason', '')}: {' '.join(event.get('message', '').split())}"
        if first >= int(start) and (count := event.get("count") or 1) > 1:
            text += f" ({count} times until {scale.format(last)})"
        # The message is the kubelet's; it has the reason CrashLoopBackOff or ImagePullBackOff.
        is_back_off = "BackOff" in text
        at = first if first >= int(start) else last
        yield _Entry(at, name, text, "back-off" if is_back_off else "event")


def _exits(pod: Object, start: float) -> Iterator[tuple[_Entry, int]]:
    """Yield exits and restarts, each with its position in the life of its container.

    Run N, counted from 0, starts at position 2N and exits at 2N + 1.  ``Teardown.earlier_events``
    counts on the same scale.
    """
    for each in () if pod["metadata"].get("deletionTimestamp") else statuses(pod):
        name, where = f"pod/{label(pod)}", f"container {each['name']}"
        count = each.get("restartCount") or 0
        for state in ("state", "lastState"):
            ended = exit_of(each, state, start)
            if ended and (ended["exitCode"] or state == "lastState"):
                text = f"{where} exited with code {ended['exitCode']}"
                is_last = state == "state" or "waiting" in (each.get("state") or {})
                entry = _Entry(parse_time(ended["finishedAt"]), name, text, "exit")
                yield entry, 2 * count + (1 if is_last else -1)
        running = (each.get("state") or {}).get("running") or {}
        at = parse_time(running.get("startedAt"))
        if count and at >= int(start):
            yield _Entry(at, name, f"{where} restarted (restart {count})", "restart"), 2 * count
