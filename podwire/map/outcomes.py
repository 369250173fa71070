"""Follows the flows of a small cluster between the map's polls, as ``podwire diagnose`` does.

Some faults, such as a stray iptables rule, show only when the nodes walk a packet through their
stacks.  Such a *round* takes too long to be part of a poll, so it runs in the background, on the
evidence of the newest poll.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core import causes
from podwire.diagnosis.core.commands.data_loss import without_data_loss
from podwire.diagnosis.core.diffs.remedies import with_full_remedy
from podwire.diagnosis.core.model.finding import FindingKind, removal_of, removing
from podwire.diagnosis.core.routing.relevance import is_harmless_difference
from podwire.diagnosis.lasting_findings import look
from podwire.emulator.base.commands import suggesting_for
from podwire.map.core.effects import pointing_to_cause
from podwire.map.core.keys import finding_identity

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.diagnosis.core.calls.dependencies import Explanation
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding, Subject
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

# The share of the time in which the nodes follow flows.
TIME_SHARE: Final = 0.1
# A machine that hangs prolongs a round without using the CPU.
MAX_PAUSE_S: Final = 10.0
# In virtual time, a round seems to cost nothing.
MIN_PAUSE_S: Final = 0.25


class WatchedOutcomes:
    """Runs the rounds, and keeps their results."""

    def __init__(self, transport: Connector, notify: Callable[[], None], slowdown: int) -> None:
        """Prepare the rounds; ``notify`` is called when one needs a poll for its results.

        The least pause between two is ``slowdown`` times longer than usual.
        """
        self._min_pause_s = MIN_PAUSE_S * slowdown
        self._transport = transport
        self._notify = notify
        self._next: asyncio.Queue[tuple[Evidence, ClusterStatus]] = asyncio.Queue(1)
        # The findings that only the nodes can derive, and that two rounds in a row have had.
        self.findings: list[Finding] = []
        # The problems that the last round has found to be harmless, which a poll cannot tell.
        self.harmless: set[str] = set()
        # The remedies of the last round by their problems, since a poll cannot try a deletion.
        self._remedies: dict[str, str] = {}
        # Whether the last round had a finding for the first time.
        self.is_unconfirmed = False
        # Of the last round: the notes on calls that keep failing, and what explains each symptom.
        self.notes: list[Finding] = []
        self._explanations: dict[tuple[str, Subject], Explanation] = {}

    def explained(self, finding: Finding, evidence: Evidence) -> Finding:
        """Return a finding of a poll, which points to its cause if it is an effect."""
        explanation = self._explanations.get(finding_identity(finding))
        if explanation and removal_of(explanation.root):
            root = with_full_remedy(self.with_tried_remedy(explanation.root), evidence)
            explanation = explanation._replace(root=root)
        elif explanation:
            explanation = explanation._replace(root=without_data_loss(explanation.root, evidence))
        return pointing_to_cause(finding, explanation, evidence)

    def offer(self, evidence: Evidence, status: ClusterStatus) -> None:
        """Make this the evidence of the next round."""
        if self._next.full():
            self._next.get_nowait()
        self._next.put_nowait((evidence, status))

    def with_tried_remedy(self, finding: Finding) -> Finding:
        """Return a poll's finding with the remedy of the last round, if that has needed a trial."""
        if removal_of(finding) and finding.problem in self._remedies:
            return removing(replace(finding, remedy=self._remedies[finding.problem]), None)
        return finding

    async def run(self) -> None:
        """Run rounds until cancelled."""
        loop = asyncio.get_running_loop()
        previous: dict[tuple[str, Subject], Finding] = {}
        while True:
            evidence, status = await self._next.get()
            started = loop.time()
            known = self._results()
            current = await self._round(evidence, status)
            # One round is not enough: the nodes can have changed since the evidence was read.
            self.findings = [current[identity] for identity in current if identity in previous]
            self.is_unconfirmed = len(current) > len(self.findings)
            previous = current
            if self.is_unconfirmed or self._results() != known:
                self._notify()
            pause_s = min(MAX_PAUSE_S, (loop.time() - started) / TIME_SHARE)
            await asyncio.sleep(max(pause_s, self._min_pause_s))

    def _results(self) -> object:
        return self.findings, self.harmless, self._remedies, self.notes, self._explanations

    async def _round(
        self, evidence: Evidence, status: ClusterStatus
    ) -> dict[tuple[str, Subject], Finding]:
        """Run a round; return the findings that the evidence alone does not give, by identity."""
        with suggesting_for(status["name"]):
            checked = causes.diagnose(evidence)
            all_findings, explanations = await look(evidence, status, self._transport)
        self._remedies = {each.problem: each.remedy for each in all_findings}
        self.harmless = {each.problem for each in all_findings if is_harmless_difference(each)}
        checked = [each for each in checked if each.problem not in self.harmless]
        known_to_poller = set(map(finding_identity, checked))
        self.notes = [each for each in all_findings if each.kind == FindingKind.FAILING_CALL]
        # In the order of the newest calls, the notes would swap places with each round.
        self.notes.sort(key=lambda note: note.cause)
        self._explanations = {finding_identity(each): explanations[each] for each in explanations}
        additional = {}
        for finding in all_findings:
            identity = finding_identity(finding)
            if not finding.is_note and identity not in known_to_poller:
                additional[identity] = finding
        return additional
