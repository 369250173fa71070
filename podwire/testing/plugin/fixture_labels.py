"""Keeps the labels of ``sometimes`` from fixtures that are set up before a search's runs."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.labels import TABLES

if TYPE_CHECKING:
    from collections.abc import Generator

    import pytest

# The attribute of a fixture's definition that has the labels of its latest setup.
LABELS: Final = "_podwire_labels"


@contextlib.contextmanager
def recording(definition: Any) -> Generator[None]:
    """Record the labels of the block, which sets a fixture up."""
    table = vars(definition)[LABELS] = dict[str, bool]()
    TABLES.append(table)
    try:
        yield
    finally:
        TABLES.pop()


def labels_of(item: pytest.Function) -> dict[str, bool]:
    """Return whether each label was true in the fixtures of a test that are set up."""
    labels: dict[str, bool] = {}
    for definitions in item._fixtureinfo.name2fixturedefs.values():
        for definition in definitions:
            if definition.cached_result is not None:
                for label, is_true in vars(definition).get(LABELS, {}).items():
                    labels[label] = labels.get(label, False) or is_true
    return labels
