"""The text of ``kubectl get`` from Table documents of the API server."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.oldcolumns import old_printer, short_age
from podwire.emulator.kube.apimachinery.table import TableOptions, table
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import Columns

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.release import Release

TABLE: Final = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"


@dataclass(frozen=True, slots=True)
class Style:
    """What the options of ``get`` change in a table.

    ``prefix`` is put before names: ``deployment.apps/``.
    """

    wide: bool = False
    headers: bool = True
    namespaces: bool = False
    labels: bool = False
    label_columns: tuple[str, ...] = ()
    prefix: str = ""
    # What a label's column shows for an object without that label.
    missing_label: str = "<none>"


class TablePrinter:
    """Prints the rows of one kind; later ones are aligned with earlier ones."""

    def __init__(self, style: Style, min_width: int) -> None:
        self._style = style
        self._columns = Columns(min_width)
        self._shown: list[int] = []
        self._needs_headers = style.headers

    @property
    def is_new(self) -> bool:
        """Nothing has been printed yet."""
        return not self._shown

    def print(self, document: Object) -> str:
        """The lines of a Table, the first time with its headers."""
        style = self._style
        definitions = document.get("columnDefinitions") or ()
        if definitions:
            self._shown = [
                number
                for number, column in enumerate(definitions)
                if style.wide or not column.get("priority")
            ]
        rows = []
        if self._needs_headers and definitions:
            self._needs_headers = False
            names = [str(definitions[number]["name"]).upper() for number in self._shown]
            namespace = ["NAMESPACE"] if style.namespaces else []
            more = [label.rpartition("/")[2].upper() for label in style.label_columns]
            rows.append([*namespace, *names, *more, *(["LABELS"] if style.labels else [])])
        rows += map(self._cells, document.get("rows") or ())
        return self._columns.align(rows)

    def _cells(self, row: Object) -> list[str]:
        style = self._style
        cells = [_text(row["cells"][number]) for number in self._shown]
        cells[0] = style.prefix + cells[0]
        metadata = (row.get("object") or {}).get("metadata") or {}
        labels = metadata.get("labels") or {}
        if style.namespaces:
            cells.insert(0, metadata.get("namespace") or "")
        cells += [labels.get(label) or style.missing_label for label in style.label_columns]
        if style.labels:
            cells.append(format_labels(labels))
        return cells


def _text(value: Any) -> str:
    if isinstance(value, list):
        return f"[{' '.join(map(str, value))}]"
    # A message of several lines stays in its row.
    return "" if value is None else str(value).partition("\n")[0]


def has_old_table(release: Release, kind: str) -> bool:
    """Whether the release has specific columns for a kind."""
    return old_printer(kind, release.old_columns) is not None


def old_table(release: Release, kind: str, objects: Iterable[Object], now: float) -> Object:
    """The Table that an old kubectl makes of plain objects."""
    printer = old_printer(kind, release.old_columns)
    assert printer is not None
    return table(printer, objects, now, {}, TableOptions())


def with_short_ages(document: Object, now: float) -> Object:
    """A server's Table with the ages of an old kubectl; the rows have their metadata."""
    names = [column["name"] for column in document.get("columnDefinitions") or ()]
    if "Age" in names:
        at = names.index("Age")
        for row in document.get("rows") or ():
            created = (row.get("object") or {}).get("metadata", {}).get("creationTimestamp")
            row["cells"][at] = short_age(created, now)
    return document
