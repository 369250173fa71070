"""Composes the sections of a failed test's report."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.diffs.layout import remedy_lines
from podwire.diagnosis.core.output.wrapping import PROGRAMS
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.phrases import without_middle
from podwire.emulator.base.text.printable import printable
from podwire.testing.journal import MAX_LOG_LINES, Journal, cluster_time
from podwire.testing.report.cleanup import lasting_findings
from podwire.testing.report.containers import not_ready
from podwire.testing.report.drops import dropped, name_finder, versions
from podwire.testing.report.observation import Observation, observe
from podwire.testing.report.timeline import timeline

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from podwire.diagnosis.core.model.finding import Finding
    from podwire.testing.cluster import Cluster
    from podwire.testing.messages.timescale import Timescale

MESSAGES: Final = "messages between pods"
MAX_CAUSES: Final = 5
MAX_NOTES: Final = 10
MAX_EFFECTS: Final = 2
MAX_LINES: Final = 10
MAX_LINE_LENGTH: Final = 400
_REMEDY: Final = "   Remedy: "
# The command of an alternative, or one that follows a warning.
_BELOW_REMEDY: Final = tuple(" " * len(_REMEDY) + program for program in PROGRAMS)
# Without this, a system container was only stopped by a fault, and its log is a start-up banner.
_TROUBLE: Final = re.compile(r"(?i)error|fail|fatal|panic|warn|exit code (?!137|255|0)")


async def sections(
    cluster: Cluster, *, logs: bool = False, save: Callable[[str], str] | None = None
) -> dict[str, str]:
    """Return the non-empty sections by title.  Never raises: the test's failure must be shown.

    If messages are omitted, ``save`` receives the complete list, and returns where to find it.
    """
    journal = cluster._journal
    if journal.messages is not None:
        journal.messages.close()  # reading the cluster takes time, in which the pods keep running
    now = await observe(cluster._machines, journal)
    seen = [*journal.at_error, now]
    start = journal.started_at or min((at for at, _ in journal.entries), default=now.at)
    scale = journal.timescale(start)
    parts: dict[str, Callable[[], Iterable[str]]] = {
        "causes": lambda: _causes(cluster, seen, scale),
        "denied API requests": lambda: _denials(now),
        "pods that are not ready": lambda: _pods(cluster, seen),
        "faults": lambda: _first(now.faults),
        "dropped packets": lambda: dropped(seen, scale),
        "container logs": lambda: _container_logs(seen),
        "exceptions in served code": lambda: _exceptions(cluster),
        "recent events and fault timeline": lambda: _timeline(cluster, seen, scale),
        MESSAGES: lambda: _messages(journal, seen, scale, save),
        "missing from this report": lambda: _first([*dict.fromkeys(now.gaps)]),
    }
    found = {}
    for title, lines in parts.items():
        async with now.reading(title):
            found[title] = "\n".join(map(_shortened, lines()))
    if logs:
        found |= _component_logs(cluster, scale)
    return {title: text for title, text in found.items() if text}


def _shortened(line: str) -> str:
    # Part of a command would be another command.
    is_command = line.startswith((_REMEDY, *_BELOW_REMEDY))
    return printable(line if is_command else without_middle(line, MAX_LINE_LENGTH), keep="\t")


def _escaped(lines: Iterable[str]) -> str:
    return printable("\n".join(lines), keep="\n\t")


def _first(lines: list[str]) -> list[str]:
    more = len(lines) - MAX_LINES
    return [*lines[:MAX_LINES], f"({more} more omitted)"] if more > 0 else lines


def _denials(seen: Observation) -> Iterator[str]:
    for denial in seen.denials[-MAX_CAUSES:]:
        yield f"403 Forbidden: {denial.message}"
        yield f"{_REMEDY}add this rule to a role of that user, for example with"
        yield from (" " * len(_REMEDY) + command for command in denial.commands)
    if (more := len(seen.denials) - MAX_CAUSES) > 0:
        yield f"({more} earlier ones omitted)"


def _torn_down(cluster: Cluster, seen: Observation) -> set[str]:
    """Return the UIDs of the pods whose programs the end of a block had stopped."""
    # An observation with an occasion precedes the teardown.
    return set() if seen.occasion else {uid for uid, _ in [*cluster._supervision.teardowns]}


def _causes(cluster: Cluster, observations: list[Observation], scale: Timescale) -> Iterator[str]:
    shown: set[str] = set()
    for seen in observations:
        ended = _torn_down(cluster, seen)
        findings = [each for each in lasting_findings(seen, ended) if each.cause not in shown]
        shown |= {each.cause for each in findings}
        if findings and len(observations) > 1:
            yield f"At {scale.format(seen.at)}, {seen.occasion or 'after the test'}:"
        yield from _entries([each for each in findings if not each.is_note], MAX_CAUSES)
        yield from _entries([each for each in findings if each.is_note], MAX_NOTES)


def _entries(findings: list[Finding], limit: int) -> Iterator[str]:
    for number, finding in enumerate(findings[:limit], 1):
        yield f"Note: {finding.cause}" if finding.is_note else f"{number}. {finding.cause}"
        yield from (f"   Effect: {each}" for each in finding.effects[:MAX_EFFECTS])
        # The test's blocks heal its faults.
        if not any("podwire heal" in command for command in finding.commands):
            yield from remedy_lines(finding, _REMEDY)
    if len(findings) > limit:
        yield f"({len(findings) - limit} more omitted)"


def _pods(cluster: Cluster, observations: list[Observation]) -> list[str]:
    lines = {}
    for seen in observations:
        ended = _torn_down(cluster, seen)
        pods = [pod for pod in seen.evidence.all("Pod") if pod["metadata"]["uid"] not in ended]
        for key, state in not_ready(pods):
            lines[key] = f"{key}: {state}" + (f" ({seen.occasion})" if seen.occasion else "")
    return _first([*lines.values()])


def _container_logs(observations: list[Observation]) -> Iterator[str]:
    containers = {name: runs for seen in observations for name, runs in seen.logs.items() if runs}
    for name, runs in containers.items():
        if name.startswith("kube-system/") and not _TROUBLE.search(
            " ".join([*runs, *runs.values()])
        ):
            continue
        for run, text in runs.items():
            yield f"{name} ({run}):"
            yield from (f"  {line}" for line in text.splitlines()[-MAX_LINES:] or ["(no output)"])


def _exceptions(cluster: Cluster) -> list[str]:
    return "\n".join([*cluster._supervision.exceptions.values()]).splitlines()


def _timeline(cluster: Cluster, observations: list[Observation], scale: Timescale) -> list[str]:
    events = {each["metadata"]["uid"]: each for each in versions(observations, "Event")}
    offset = cluster_time() - asyncio.get_running_loop().time()
    teardowns = {
        uid: each._replace(at=each.at + offset) for uid, each in [*cluster._supervision.teardowns]
    }
    pods = versions(observations, "Pod")
    return timeline(cluster._journal, events.values(), pods, scale, teardowns)


def _messages(
    journal: Journal,
    observations: list[Observation],
    scale: Timescale,
    save: Callable[[str], str] | None,
) -> list[str]:
    history = journal.messages
    if history is None or not (journal.entries or scale.blocks):
        return []
    from podwire.testing.messages.entries import entries_of
    from podwire.testing.messages.text import complete_lines, short_lines

    entries = entries_of(history, scale.beginnings(), name_finder(observations))
    if not any(each.count for each in entries):
        return []
    lines, is_complete = short_lines(entries, scale)
    if not is_complete and save and (place := save(_escaped(complete_lines(entries, scale)))):
        lines.append(f"The complete list is in {place}")
    return lines


def _component_logs(cluster: Cluster, scale: Timescale) -> dict[str, str]:
    if hasattr(asyncio.get_running_loop(), "world"):
        kept = sorted(cluster._journal.logs.items())
        found = {
            f"log of {name}": _escaped(f"{scale.format(at)} {text}" for at, text in lines)
            for name, lines in kept
        }
        return found or {"logs": "No component logged anything during the test."}
    found = {}
    with contextlib.suppress(PodwireError, OSError):
        for path in sorted((cluster.kubeconfig.parent / "logs").glob("*.log")):
            lines = path.read_text(errors="replace").splitlines()
            found[f"log of {path.stem}"] = _escaped(lines[-MAX_LOG_LINES:])
    return found
