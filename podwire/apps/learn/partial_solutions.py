"""The parts of a lesson's solution that its checks must reject; pure.

A learner may stop after any of the solution's commands, or skip one.  If the checks pass then,
either they miss a part of the fault, or the command is not needed, which its step has to say.
"""

from __future__ import annotations

import itertools
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.learn.lesson import Command
from podwire.apps.learn.prose.commands import is_complete, split

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.apps.learn.lesson import Lesson, Step

# Each subset needs a new cluster, and this many commands have 62.
MAX_COMBINED_COMMANDS: Final = 6
_SEPARATOR: Final = re.compile(r";|&&|\s#")


class PartialSolution(NamedTuple):
    """A solution without some commands; ``omitted`` has their places in the lesson file."""

    steps: tuple[Step, ...]
    omitted: tuple[str, ...]


class _Part(NamedTuple):
    """One command of a script, or a whole step of another kind."""

    step: Step
    place: str
    script: str = ""


def command_count(lesson: Lesson) -> int:
    """Return the number of the solution's commands."""
    return len(_parts_of(lesson.solution))


def partial_solutions(lesson: Lesson) -> list[PartialSolution]:
    """Return the subsets of the commands that lack a required one, the largest first.

    Of more than ``MAX_COMBINED_COMMANDS``, each subset lacks only one.
    """
    parts = _parts_of(lesson.solution)
    most = len(parts) - 1 if len(parts) <= MAX_COMBINED_COMMANDS else 1
    return [
        PartialSolution(_without(parts, omitted), tuple(each.place for each in omitted))
        for count in range(1, most + 1)
        for omitted in itertools.combinations(parts, count)
        if any(each.step.where not in lesson.optional_steps for each in omitted)
    ]


def _parts_of(solution: Sequence[Step]) -> list[_Part]:
    parts = []
    for step in solution:
        lines = split(step.script) if isinstance(step, Command) else []
        scripts = [each for line in lines if not line.startswith("#") for each in _commands(line)]
        if len(scripts) < 2:
            parts.append(_Part(step, step.where))
            continue
        for number, script in enumerate(scripts, 1):
            parts.append(_Part(step, f"command {number} of {step.where}", script))
    return parts


def _commands(line: str) -> list[str]:
    """Divide a line at each ``;`` and ``&&`` outside quotes, compound commands and comments."""
    commands, start = [], 0
    for found in _SEPARATOR.finditer(line):
        if is_complete(command := line[start : found.start()]):
            if found[0].endswith("#"):
                break
            commands.append(command)
            start = found.end()
    return [each.strip() for each in (*commands, line[start:]) if each.strip()]


def _without(parts: Sequence[_Part], omitted: Collection[_Part]) -> tuple[Step, ...]:
    """Return the steps of the other parts; a script's commands stay in one shell."""
    steps: list[Step] = []
    kept = (each for each in parts if each not in omitted)
    for step, own in itertools.groupby(kept, lambda each: each.step):
        script = "\n".join(each.script for each in own)
        steps.append(replace(step, script=script) if isinstance(step, Command) and script else step)
    return tuple(steps)
