"""Judges a configuration of CoreDNS by its answers, and finds the repair of a Corefile."""

from __future__ import annotations

from enum import IntEnum
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.dns.core.corefile import CorefileError
from podwire.emulator.userland.dns.core.dry_run import CLIENT, DryRun
from podwire.emulator.userland.dns.core.edits import narrowing, towards
from podwire.emulator.userland.dns.core.message import Request
from podwire.emulator.userland.dns.core.plugins.bind import ANY_ADDRESS
from podwire.emulator.userland.dns.core.plugins.loop import HINFO

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.userland.dns.core.checks import Check
    from podwire.emulator.userland.dns.core.corefile import ServerBlock
    from podwire.emulator.userland.dns.core.dry_run import Outcome
    from podwire.emulator.userland.dns.core.server import DnsServer, Environment

# A repair has this many changes at most.  Each trial builds a server, and blocks the node.
MAX_EDITS: Final = 8
MAX_TRIALS: Final = 300


class ConfigDefect(IntEnum):
    """What is wrong with a configuration; a higher one hides the lower ones."""

    NONE = 0
    ANSWER = 1
    PROBE = 2
    PORT = 3
    LOOP = 4
    REJECTED = 5


class ConfigAssessment(NamedTuple):
    """The worst problem; ``outcome`` is the first wrong one, or else the first."""

    problem: ConfigDefect
    # Of wrong answers, or of probes without a server.
    count_wrong: int = 0
    # The description of a problem other than an answer.
    text: str = ""
    outcome: Outcome | None = None


class Requirements(NamedTuple):
    """The demands on a server: its DNS port, and the ports of the plugins that probes request."""

    given: Environment
    port: int
    probes: Mapping[str, int]

    def verdict(
        self,
        blocks: Callable[[], Sequence[ServerBlock]],
        checks: Sequence[Check],
        live: DnsServer | None = None,
    ) -> ConfigAssessment:
        """Assess a start with these blocks, or the server ``live`` that has them."""
        try:
            run = DryRun(blocks(), self.given, live)
        except CorefileError as error:
            return ConfigAssessment(
                ConfigDefect.REJECTED, text=f"CoreDNS rejects its Corefile ({error})"
            )
        for entry, loop in () if live else run.server.loops:
            trail = run.query(entry, Request(loop.probe, loop.probe, HINFO, 1, CLIENT, 0.0))
            if loop.found:
                text = f"CoreDNS crashes because it forwards queries to itself ({trail.upstream})"
                return ConfigAssessment(ConfigDefect.LOOP, text=text)
        hosts = [each for each in self.given.addresses if each not in ("127.0.0.1", "::1")]
        if (port := run.port(hosts, self.port)) is None:
            text = f"CoreDNS does not listen on port {self.port} of its pod's address"
            return ConfigAssessment(ConfigDefect.PORT, text=text)
        unserved = [
            f"{plugin} on port {number}"
            for plugin, number in ({} if live else self.probes).items()
            if plugin not in (run.server.endpoints.get((h, number)) for h in (ANY_ADDRESS, *hosts))
        ]
        if unserved:
            text = f"CoreDNS has no plugin {unserved[0]} to answer its pods' probe"
            return ConfigAssessment(ConfigDefect.PROBE, len(unserved), text)
        outcomes = [*filter(None, (run.look_up(port, each) for each in checks))]
        wrong = [each for each in outcomes if not each.is_right]
        problem = ConfigDefect.ANSWER if wrong else ConfigDefect.NONE
        return ConfigAssessment(problem, len(wrong), outcome=next(iter(wrong or outcomes), None))


def repair(
    text: str,
    standard: str,
    checks: Sequence[Check],
    assess: Callable[[str, Sequence[Check]], ConfigAssessment],
) -> tuple[list[str], str]:
    """Return the mistakes in a Corefile, and its text without them.

    Applies the smallest edit that improves the verdict, for as long as there is one.
    """
    lines, mistakes, trials = text.splitlines(), list[str](), 0
    numbers, verdict = [*range(1, len(lines) + 1)], assess(text, checks)
    while verdict.problem and len(mistakes) < MAX_EDITS:
        # Most edits change nothing, which one wrong answer shows.
        sample = [verdict.outcome.check] if verdict.outcome else []
        line = verdict.outcome.trail.line if verdict.outcome else None
        near, before = line.number - 1 if line else 0, assess(text, sample)[:2]
        edits = [*towards(lines, standard.splitlines())]
        edits += narrowing(lines, is_rejected=verdict.problem is ConfigDefect.REJECTED)
        edits.sort(key=lambda edit: (edit.cost, abs(edit.start - near)))
        for edit in edits[: MAX_TRIALS - trials]:
            trials, changed = trials + 1, "\n".join((*edit.splice(lines, edit.new), ""))
            if assess(changed, sample)[:2] < before and (
                (after := assess(changed, checks))[:2] < verdict[:2]
            ):
                mistakes.append(edit.mistake(lines, numbers))
                numbers = edit.splice(
                    numbers, [*range(edit.start + 1, edit.start + 1 + len(edit.new))]
                )
                text, lines, verdict = changed, changed.splitlines(), after
                break
        else:
            break
    return mistakes, text
