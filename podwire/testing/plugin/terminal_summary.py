"""Shows at the end of pytest's output what replays and searches tried, and the kept clusters.

The lines travel as user properties of the reports, so those of xdist's workers arrive too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.testing.plugin.failure_report import has_passed_unexpectedly

if TYPE_CHECKING:
    from collections.abc import Iterable

    import pytest

# The properties with the result of a file that was not reproduced, and with that of a search.
REPLAY_PROPERTY: Final = "podwire_replay"
SEARCH_PROPERTY: Final = "podwire_explore"
# The property with the command that removes a cluster which ``--podwire-keep`` has kept.
KEPT_PROPERTY: Final = "podwire_kept"


def show_summary(terminal: Any) -> None:
    """Write the sections that have any lines."""
    stats = terminal.stats
    passed = [each for key in ("passed", "xfailed", "xpassed") for each in stats.get(key, ())]
    failed, skipped = stats.get("failed", ()), stats.get("skipped", ())
    # One file of a test can pass before another one, or the search, ends the test.
    _show_section(terminal, "podwire: replay", REPLAY_PROPERTY, [*passed, *failed, *skipped])
    # The report of a failure already has the result of its search.
    searched = [*passed, *filter(has_passed_unexpectedly, failed)]
    _show_section(terminal, "podwire: fault search", SEARCH_PROPERTY, searched)
    # Also those of attempts that were followed by a rerun.
    reports = (each for group in stats.values() for each in group)
    teardowns = [each for each in reports if getattr(each, "when", "") == "teardown"]
    _show_section(terminal, "podwire: clusters that are still running", KEPT_PROPERTY, teardowns)


def forget_results(item: pytest.Item) -> None:
    """Keep the lines of an attempt out of the reports of its rerun."""
    ours = (REPLAY_PROPERTY, SEARCH_PROPERTY, KEPT_PROPERTY)
    item.user_properties[:] = [each for each in item.user_properties if each[0] not in ours]


def _show_section(terminal: Any, title: str, property_name: str, reports: Iterable[Any]) -> None:
    lines = [
        f"{report.nodeid}: {text}"
        for report in reports
        for name, text in getattr(report, "user_properties", ())
        if name == property_name
    ]
    if lines:
        terminal.section(title)
        terminal.line("\n".join(lines))
