"""Prints runs, and the scores of a batch."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.judge.results import NO_COMMAND, NOT_REPAIRED, REPAIRED

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.judge.results import Result

_MAX_LOG_LINES: Final = 8


class Totals(NamedTuple):
    """The scores of one tool; ``commands`` counts the runs in which its commands were followed."""

    due: int
    false_healthy: int
    false_alarms: int
    right: int
    commands: int
    repaired: int
    no_command: int
    harmful: int


def totals(results: Sequence[Result], tool: str) -> Totals:
    scores = [each.scores[tool] for each in results]
    repairs = Counter(each.repair for each in scores)
    return Totals(
        sum(each.is_due for each in scores),
        sum(each.is_false_healthy for each in scores),
        sum(each.is_false_alarm for each in scores),
        sum(each.is_right for each in scores),
        repairs[REPAIRED] + repairs[NOT_REPAIRED],
        repairs[REPAIRED],
        repairs[NO_COMMAND],
        sum(bool(each.harm) for each in scores),
    )


def describe(result: Result) -> str:
    """Return a run's changes, failing clients, and what the tools reported."""
    verdict = "FAILED " + "; ".join(result.failures) if result.failures else "ok"
    what = " + ".join(result.labels or result.families)
    lines = [f"seed {result.seed}, {result.cluster}, {what}: {result.state}, {verdict}"]
    lines += [f"  $ {each}" for each in result.commands]
    if result.failing:
        first, error = next(iter(result.failing.items()))
        lines.append(f"  failing: {', '.join(result.failing)} ({first}: {error})")
    for tool, score in result.scores.items():
        log = score.log
        if len(log) > _MAX_LOG_LINES:
            log = [*log[:3], "…", *log[4 - _MAX_LOG_LINES :]]
        lines += [f"  {tool}: {each}" for each in log]
        lines += [f"  {tool}: HARM: {each}" for each in score.harm[:3]]
    return "\n".join([*lines, *(f"  {each}" for each in result.error.splitlines()), ""])


def _share(part: int, whole: int) -> str:
    return f"{part}/{whole} ({100 * part // whole} %)" if whole else "-"


def _row(name: str, tool: str, total: Totals) -> str:
    return (
        f"{name:14}{tool:10}{total.false_healthy:>14}{total.false_alarms:>13}"
        f"{_share(total.right, total.due):>19}{_share(total.repaired, total.commands):>19}"
        f"{_share(total.no_command, total.commands + total.no_command):>19}{total.harmful:>6}"
    )


def summary(results: Sequence[Result]) -> str:
    """Return the scores by family and in total."""
    groups: dict[str, list[Result]] = {}
    for each in results:
        groups.setdefault("two changes" if each.families[1:] else each.families[0], []).append(each)
    lines = [
        f"{'':24}{'false healthy':>14}{'false alarm':>13}{'right cause':>19}"
        f"{'command repairs':>19}{'no command':>19}{'harm':>6}"
    ]
    for name, group in (*sorted(groups.items()), ("all", results)):
        lines += [_row(name, tool, totals(group, tool)) for tool in ("trace", "diagnose")]
    states = Counter(each.state for each in results)
    counts = ", ".join(f"{count} {state}" for state, count in states.most_common())
    cpu_s = sum(each.cpu_s for each in results) / max(1, len(results))
    failed = [str(each.seed) for each in results if each.failures]
    lines.append(f"{len(results)} runs: {counts}; {cpu_s:.1f} s of CPU time for each")
    for tool in ("trace", "diagnose") if results else ():
        spent = {each.seed: each.scores[tool].cpu_s for each in results}
        slowest = max(spent, key=spent.__getitem__)
        mean_s = sum(spent.values()) / len(spent)
        lines.append(f"  {tool}: {mean_s:.1f} s of it; {spent[slowest]:.1f} s for seed {slowest}")
    return "\n".join([*lines, f"failed seeds: {','.join(failed) or 'none'}"])
