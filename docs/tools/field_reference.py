"""Generates docs/fields.md from the table of fields."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from docs.tools.markdown_text import code, notice, page, paragraph, sentence, table
from podwire.emulator.kube.apimachinery.release import DISABLED_FIELDS
from podwire.emulator.kube.fields.common import INFORMATIVE
from podwire.emulator.kube.fields.entries import Harmless, Implemented, Unreported
from podwire.emulator.kube.fields.gaps import fields_of, gap_of, value_text
from podwire.emulator.kube.fields.table import TABLE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.emulator.kube.fields.entries import Entry, Fields

    # Returns the cells of a field's row after the first; None if the field has no row.
    Cells = Callable[[Entry], tuple[str, ...] | None]

INTRODUCTION: Final = (
    "Each field of the workloads, Services, endpoints, Ingresses and policies is implemented, "
    'cannot change a result, or draws the warning "not emulated". This page lists the exceptions. '
    "A structure that several kinds or lists share, such as a pod template or a container, is "
    "listed only once. For annotations and whole objects that have no effect, see the "
    "[features](features.md#objects-and-annotations-without-effect)."
)
WARNED: Final = (
    "These fields are stored, so that real manifests apply. The object gets the Warning Event "
    "`NotEmulated`, or `SCTPNotEmulated` for SCTP. The API server also returns a warning, which "
    "kubectl prints. With the real control plane, a field that only the built-in control plane "
    "ignores draws neither."
)
CLOSING: Final = (
    "These fields restrict or share data or traffic, so an object does not work without their "
    "effect. They also draw the warning."
)
GATED: Final = (
    "The built-in API server drops these fields with a warning, because their feature gates are "
    "off in Kubernetes 1.34. A real API server drops them without a warning; if it keeps one, the "
    "table above applies. Kubernetes 1.34 also drops `image` volumes, `clusterTrustBundle` and a "
    "container's own `restartPolicy`. The built-in API server stores the first two with a warning, "
    "and rejects the third, except for a sidecar's `Always`."
)


def generate() -> str:
    """Return the page."""
    gated = {name: gate for fields in DISABLED_FIELDS.values() for name, gate in fields.items()}
    return page(
        [
            notice("the table in emulator/kube/fields"),
            "# Fields that are not emulated",
            paragraph(INTRODUCTION),
            "## Fields that draw a warning",
            paragraph(WARNED),
            _table(("Values", "Control plane", "What happens"), _warning),
            "## Fields that keep an object from working",
            paragraph(CLOSING),
            _table(("What happens",), _closing),
            "## Fields behind a feature gate",
            paragraph(GATED),
            table(("Field", "Gate"), [(code(name), gated[name]) for name in sorted(gated)]),
            "## Fields that are partly implemented",
            _table(("Limit",), _limit),
            "## Status fields that stay empty",
            _table(("Control plane",), _unreported),
            "## Fields that cannot change a result",
            "These draw no warning, except for the values above.",
            _table(("Reason",), _harmless),
        ]
    )


def _side(*, by_control_plane: bool) -> str:
    return "Built-in" if by_control_plane else "Both"


def _warning(entry: Entry) -> tuple[str, ...] | None:
    gap = gap_of(entry)
    if gap is None or gap.closes:
        return None
    values = ", ".join(code(value_text(each)) for each in gap.values) or "Any"
    if gap.only_with:
        values += f", with {code(gap.only_with)}"
    return values, _side(by_control_plane=gap.by_control_plane), sentence(gap.effect)


def _closing(entry: Entry) -> tuple[str, ...] | None:
    gap = gap_of(entry)
    return (sentence(gap.effect),) if gap is not None and gap.closes else None


def _limit(entry: Entry) -> tuple[str, ...] | None:
    return (entry.limit,) if isinstance(entry, Implemented) and entry.limit else None


def _unreported(entry: Entry) -> tuple[str, ...] | None:
    if not isinstance(entry, Unreported):
        return None
    return (_side(by_control_plane=entry.by_control_plane),)


def _harmless(entry: Entry) -> tuple[str, ...] | None:
    if not isinstance(entry, Harmless) or entry is INFORMATIVE:
        return None
    return (sentence(entry.reason),)


def _table(header: tuple[str, ...], cells_of: Cells) -> str:
    """Return a table in which the fields of one structure share a row if their cells are equal."""
    names: dict[tuple[str, str, tuple[str, ...]], list[str]] = {}
    for kind, parent, name, entry in _distinct_fields():
        if cells := cells_of(entry):
            names.setdefault((kind, parent, cells), []).append(name)
    rows = []
    for (kind, parent, cells), (first, *others) in names.items():
        rows.append((kind, ", ".join(map(code, (parent + first, *others))), *cells))
    return table(("Kind", "Field", *header), rows)


def _distinct_fields() -> Iterator[tuple[str, str, str, Entry]]:
    """Yield each field at its first place: the kind, the parent's path, its name and entry."""
    seen: set[tuple[str, int]] = set()
    for (_, kind), fields in TABLE.items():
        pending: deque[tuple[str, Fields]] = deque([("", fields)])
        while pending:
            parent, entries = pending.popleft()
            for name, entry in entries.items():
                # A template's metadata would repeat most fields of an object's own.
                if (name, id(entry)) in seen or (name == "metadata" and parent):
                    continue
                seen.add((name, id(entry)))
                yield kind, parent, name, entry
                pending.append((f"{parent}{name}.", fields_of(entry)))
