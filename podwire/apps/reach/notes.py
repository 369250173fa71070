"""Describes what was assumed about an input, and what was left out."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import abridged

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.apps.reach.blueprint.plan import Blueprint
    from podwire.apps.reach.inputs.model import Inputs

# The dump of a cluster has a log file for each pod.
MAX_FILES: Final = 20


def notes_of(inputs: Inputs, blueprint: Blueprint) -> Iterator[str]:
    """Yield the report's notes: unenforced policies, warnings, assumptions and skipped input."""
    for policy in inputs.unenforced:
        yield f"{policy.title} is not enforced: {policy.reason.removesuffix('.')}."
    yield from inputs.warnings
    yield from blueprint.assumptions
    if inputs.skipped_files:
        yield f"Skipped files that are not manifests: {abridged(inputs.skipped_files, MAX_FILES)}."
    if inputs.skipped_kinds:
        counts = [f"{kind} ({count})" for kind, count in sorted(inputs.skipped_kinds.items())]
        yield f"Skipped kinds: {', '.join(counts)}."
