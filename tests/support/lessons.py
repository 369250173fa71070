"""The examples of docs/writing-lessons.md, and helpers that play a lesson in virtual time."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from podwire.apps.learn import verification
from podwire.apps.learn.lesson import parse
from podwire.emulator.base.files.yaml_limits import FAST_PARSER
from podwire.emulator.net.sim.world import simulate

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.apps.learn.exercise import Exercise

PAGE = Path(__file__).parents[2] / "docs" / "lessons.md"
MANUAL = PAGE.with_name("writing-lessons.md").read_text()
EXAMPLE = MANUAL.partition("```yaml\n")[2].partition("```")[0]
WALKTHROUGH = MANUAL.partition("````yaml\n")[2].partition("````")[0]
# The arguments of the page's commands, each of which ends with the name of the lesson's file.
VERIFY_EXAMPLE, START_EXAMPLE, VERIFY_WALKTHROUGH = (
    line.split()[1:] for line in MANUAL.splitlines() if line.startswith("podwire learn ")
)


def example_with(**fields: Any) -> str:
    """The example, with some fields replaced."""
    return yaml.safe_dump({**yaml.load(EXAMPLE, FAST_PARSER), **fields})


def walkthrough_with(*steps: dict[str, Any], **fields: Any) -> str:
    """The walk-through, with other steps if some are given, and with some fields replaced."""
    replaced = {"steps": [{"title": "A step", **step} for step in steps]} if steps else {}
    return yaml.safe_dump({**yaml.load(WALKTHROUGH, FAST_PARSER), **replaced, **fields})


def on_broken_cluster(source: str, scenario: Callable[[Exercise], Awaitable[None]]) -> None:
    """Run a scenario on the lesson's cluster after its fault."""

    async def main(_: object) -> None:
        async with verification._broken_cluster(parse(source, "mine.yaml")) as exercise:
            await scenario(exercise)

    simulate(main)


async def perform(exercise: Exercise, *steps: dict[str, Any]) -> None:
    """Run steps that are written as in a lesson file."""
    await exercise.perform(parse(example_with(solution=[*steps]), "").solution)
