"""``Table`` responses: what ``kubectl get`` prints (meta.k8s.io/v1 Table)."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.columns import Column, Printer
    from podwire.emulator.kube.apimachinery.objects import Object


def column_definitions(columns: tuple[Column, ...]) -> list[Object]:
    """``columnDefinitions``."""
    return [
        {
            "name": c.name,
            "type": c.type,
            "format": c.format,
            "description": c.description,
            "priority": c.priority,
        }
        for c in columns
    ]


class TableOptions(NamedTuple):
    """``include_object``: ``Metadata`` (default), ``Object`` or ``None``; headers or not."""

    include_object: str = "Metadata"
    headers: bool = True
    version: str = "v1"


def _row(printer: Printer, obj: Object, now: float, options: TableOptions) -> Object:
    row: Object = {"cells": printer.row(obj, now)}
    if options.include_object == "Object":
        row["object"] = obj
    elif options.include_object == "Metadata":
        row["object"] = partial_metadata(obj, options.version)
    return row


def table(
    printer: Printer,
    objects: Iterable[Object],
    now: float,
    metadata: Object,
    options: TableOptions = TableOptions(),  # noqa: B008
) -> Object:
    """A Table of these objects; ``metadata`` is the list's own."""
    return {
        "kind": "Table",
        "apiVersion": f"meta.k8s.io/{options.version}",
        "metadata": metadata,
        "columnDefinitions": column_definitions(printer.columns) if options.headers else None,
        "rows": rows(printer, objects, now, options),
    }


def rows(
    printer: Printer, objects: Iterable[Object], now: float, options: TableOptions
) -> list[Object]:
    """The rows of a Table."""
    return [_row(printer, obj, now, options) for obj in objects]


def partial_metadata(obj: Object, version: str = "v1") -> Object:
    """``PartialObjectMetadata`` of an object."""
    return {
        "kind": "PartialObjectMetadata",
        "apiVersion": f"meta.k8s.io/{version}",
        "metadata": dig(obj, "metadata") or {},
    }
