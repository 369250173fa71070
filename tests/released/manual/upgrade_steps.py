"""The rule: a difference from a release's manual needs an upgrade step in the changelog."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

_STEPS: Final = re.compile(r"^### Upgrade steps\n(.*?)(?=^#|\Z)", re.MULTILINE | re.DOTALL)
_ITEM: Final = re.compile(r"^- .*(?:\n+ +\S.*)*", re.MULTILINE)
_CODE: Final = re.compile(r"`([^`]+)`")


@dataclass(frozen=True)
class Difference:
    """Something that the manual shows, and that is gone or works differently."""

    # What an upgrade step must have in backticks.
    name: str
    problem: str
    # For an example, the names in it that its error mentions.  A step for one of them suffices.
    causes: tuple[str, ...] = ()


def named_in_steps(changelog: str, version: str) -> set[str]:
    """Return what the upgrade steps of the releases after this one have in backticks."""
    later, heading, _ = changelog.partition(f"\n## [{version}]")
    if not heading:
        raise ValueError(f"CHANGELOG.md lacks the heading '## [{version}]'")
    items = (item for steps in _STEPS.findall(later) for item in _ITEM.findall(steps))
    return {" ".join(code.split()) for item in items for code in _CODE.findall(item)}


def missing_steps(differences: Iterable[Difference], changelog: str, version: str) -> str:
    """Return a message on the differences that have no upgrade step, or "" if there are none."""
    named = named_in_steps(changelog, version)
    lines = [
        f"- `{each.name}`: {each.problem}"
        for each in differences
        if named.isdisjoint((each.name, *each.causes))
    ]
    if not lines:
        return ""
    return "\n".join(
        (
            f"The manual of {version} shows these, and they have changed:",
            *lines,
            "Restore each one.  If users gain from the change, add a list item to CHANGELOG.md "
            "instead, under '### Upgrade steps' of '## [Unreleased]'.  It must have the name in "
            "backticks, exactly as above, and say what users have to do.",
        )
    )
