"""Describes what is deployed but missing from a report: its warnings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.apps.reach.inputs.model import WORKLOAD_KINDS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import listed

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.apps.reach.inputs.model import Inputs

NOTHING_USABLE: Final = "the input has no workload, Service or policy that Podwire can use"
EMPTY_BASE: Final = "The base has no object that Podwire can run, so it counts as an empty cluster."
# The objects that one warning names.
MAX_NAMED: Final = 10
# The endings of the kinds that give a report content, apart from workloads.
_ANALYZED: Final = ("Service", "Policy", "WebhookConfiguration")


def warnings_of(inputs: Inputs, base: Inputs | None = None) -> tuple[str, ...]:
    """Return the warnings for an input, or for its comparison with a base."""
    warnings = list(inputs.gaps)
    if base is not None:
        warnings += base.gaps
        warnings += _changes(inputs, base)
    if inputs.indirect:
        titles = listed((each.title for each in inputs.indirect), MAX_NAMED)
        warnings.append(
            f"The workloads and policies that controllers create for {titles} are not analyzed, "
            "unless you also pass their manifests or a dump of the cluster."
        )
    if not _has_workload(inputs) and not (base and _has_workload(base)):
        warnings.append("The input has no workload.")
    return tuple(dict.fromkeys(warnings))


def reject_if_empty(inputs: Inputs, base: Inputs | None) -> None:
    """Raise UsageError if there is nothing to analyze, since an empty report would look clean."""
    if _has_content(inputs) or (base and _has_content(base)):
        return
    raise nothing_usable(inputs, base)


def nothing_usable(inputs: Inputs, base: Inputs | None = None) -> UsageError:
    """Return the error for an input without content, with the warnings that may explain it."""
    *explanations, _no_workload = warnings_of(inputs, base)
    return UsageError("\n".join([NOTHING_USABLE, *explanations]))


def _changes(inputs: Inputs, base: Inputs) -> Iterator[str]:
    """Yield a sentence each for the indirect objects that were changed, added and removed."""
    old, new = dict(base.indirect), dict(inputs.indirect)
    titles_by_change = {
        "changing": [title for title in new if title in old and old[title] != new[title]],
        "adding": [title for title in new if title not in old],
        "removing": [title for title in old if title not in new],
    }
    for change, titles in titles_by_change.items():
        if titles:
            yield f"The diff cannot show the effect of {change} {listed(titles, MAX_NAMED)}."


def _has_workload(inputs: Inputs) -> bool:
    return any(document.object["kind"] in WORKLOAD_KINDS for document in inputs.documents)


def _has_content(inputs: Inputs) -> bool:
    if inputs.unenforced or _has_workload(inputs):
        return True
    return any(document.object["kind"].endswith(_ANALYZED) for document in inputs.documents)
