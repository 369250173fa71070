"""Lists the new findings of a report, with one line for those of one kind and cause."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.output.connections import PLUGIN, Line

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.reach.core.report import ReachFinding
    from podwire.apps.reach.result import Reachability

# The findings that one line names; JSON has all.
MAX_SUMMARIES: Final = 3
# A cause states its problem first, and then what follows for one connection.
_END_OF_PROBLEM: Final = re.compile(", so |; ")
_SHARED_OBJECT: Final = re.compile(r"(Policy|Policies|Service|Pod|DNS lookup of) ")


def finding_lines(report: Reachability) -> list[Line]:
    """Return the lines; an ungrouped report has one for each finding."""
    groups: dict[tuple[str, str], list[ReachFinding]] = {}
    for finding in report.findings:
        if finding.is_new:
            problem = _problem(finding) if report._is_grouped else finding.summary
            groups.setdefault((finding.kind, problem), []).append(finding)
    return list(map(_line, groups.values()))


def _problem(finding: ReachFinding) -> str:
    """Return a string that is equal for the findings that have the same fault of one object."""
    problem = _END_OF_PROBLEM.split(finding.cause)[0]
    if not _SHARED_OBJECT.search(problem):
        return finding.summary
    return problem.replace(finding.subject, "")


def _line(group: Sequence[ReachFinding]) -> Line:
    first = group[0]
    remarks = PLUGIN if first.depends_on_plugin else ""
    causes = (first.cause,) if first.cause else ()
    summaries = [each.summary for each in group[:MAX_SUMMARIES]]
    if len(group) > MAX_SUMMARIES:
        summaries.append(f"{len(group) - MAX_SUMMARIES} more with the same cause")
    return Line("!", "; ".join(summaries), remarks=remarks, causes=causes)
