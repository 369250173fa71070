"""Columns of tables and the small formats many kinds share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.labels import format_label_selector, format_labels
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.apimachinery.times import age

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object

    # Returns one cell of an object's row at a time (epoch seconds).
    Cell = Callable[[Object, float], Any]


class Column(NamedTuple):
    """One column; priority 1 is shown with ``-o wide`` only."""

    name: str
    description: str
    type: str = "string"
    priority: int = 0
    format: str = ""
    # Required by ``printer_of``.
    cell: Cell | None = None


class Printer(NamedTuple):
    """A kind's columns and the function that gives an object's cells at a time (epoch seconds)."""

    columns: tuple[Column, ...]
    row: Callable[[Any, float], list[Any]]


def printer_of(*columns: Column) -> Printer:
    """Return the printer of columns that each compute their own cell."""
    cells = [column.cell for column in columns if column.cell is not None]
    assert len(cells) == len(columns), "every column needs a cell"
    return Printer(columns, lambda obj, now: [cell(obj, now) for cell in cells])


def value_at(*path: str) -> Cell:
    """Return the cell that shows a field as it is, or null."""
    return lambda obj, _: dig(obj, *path)


def text_at(*path: str, empty: str = "") -> Cell:
    """Return the cell that shows a field as a string."""
    return lambda obj, _: str(dig(obj, *path) or empty)


def integer_at(*path: str) -> Cell:
    """Return the cell that shows an integer field, or 0."""
    return lambda obj, _: number_at(obj, *path)


def count_at(*path: str) -> Cell:
    """Return the cell that shows the size of a list or map."""
    return lambda obj, _: len(dig(obj, *path) or ())


def selector_at(*path: str) -> Cell:
    """Return the cell that shows a LabelSelector."""
    return lambda obj, _: format_label_selector(dig(obj, *path))


def labels_at(*path: str) -> Cell:
    """Return the cell that shows a map of labels."""
    return lambda obj, _: format_labels(dig(obj, *path))


def age_of(obj: Object, now: float) -> str:
    """The Age cell."""
    return age(dig(obj, "metadata", "creationTimestamp"), now)


NAME: Final = Column(
    "Name",
    "Name must be unique within a namespace. Is required when creating resources, although some "
    "resources may allow a client to request the generation of an appropriate name automatically. "
    "Name is primarily intended for creation idempotence and configuration definition. Cannot be "
    "updated. More info: "
    "https://kubernetes.io/docs/concepts/overview/working-with-objects/names#names",
    format="name",
    cell=lambda obj, _: name_of(obj),
)
AGE: Final = Column(
    "Age",
    "CreationTimestamp is a timestamp representing the server time when this object was created. "
    "It is not guaranteed to be set in happens-before order across separate operations. Clients "
    "may not set this value. It is represented in RFC3339 form and is in UTC.",
    cell=age_of,
)
CREATED_AT: Final = Column(
    "Created At", AGE.description, "date", cell=text_at("metadata", "creationTimestamp")
)
NAME_AND_AGE: Final = printer_of(NAME, AGE)
NAME_AND_CREATION: Final = printer_of(NAME, CREATED_AT)


def wide(name: str, description: str, cell: Cell | None = None) -> Column:
    """A column that only ``-o wide`` shows."""
    return Column(name, description, priority=1, cell=cell)


def number(name: str, description: str, cell: Cell | None = None) -> Column:
    """An integer column."""
    return Column(name, description, "integer", cell=cell)


def template_columns(*path: str, priority: int = 1) -> tuple[Column, Column]:
    """Return the Containers and Images columns of the pod template at a path."""

    def joined(key: str) -> Cell:
        containers = (*path, "spec", "containers")
        return lambda obj, _: ",".join(str(c.get(key, "")) for c in items(obj, *containers))

    names = "Names of each container in the template."
    images = "Images referenced by each container in the template."
    return (
        Column("Containers", names, priority=priority, cell=joined("name")),
        Column("Images", images, priority=priority, cell=joined("image")),
    )


TEMPLATE: Final = template_columns("spec", "template")
SELECTOR: Final = wide("Selector", "Label selector of the pods.", selector_at("spec", "selector"))


def some(texts: list[str], limit: int = 3, empty: str = "<none>") -> str:
    """The first few of a list: ``a,b,c + 2 more...``."""
    if not texts:
        return empty
    shown = ",".join(texts[:limit])
    return f"{shown} + {len(texts) - limit} more..." if len(texts) > limit else shown


def none_if_empty(text: Any) -> str:
    """``<none>`` for nothing."""
    return str(text) if text else "<none>"


def unset_if_empty(text: Any) -> str:
    """``<unset>`` for nothing."""
    return str(text) if text else "<unset>"


def number_at(obj: Object, *path: str) -> int:
    """The integer at a path, 0 where there is none."""
    value = dig(obj, *path)
    return value if isinstance(value, int) else 0
