"""A pytest plugin that leaves repetitions to ``make thorough``, so that CI keeps its time limit.

``@pytest.mark.thorough`` marks a test whose code cheaper tests also cover.  With patterns, as
in ``@pytest.mark.thorough("weave", "*-real")``, it marks only the cases with such an ID.  Marked
tests are deselected with the Hypothesis profiles "brief" and "quick", which ``make`` uses, and run
with all others, including that of a plain ``pytest``.
"""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

import pytest

from tests.support.effort import is_thorough

if TYPE_CHECKING:
    from collections.abc import Generator


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "thorough(*ids): a repetition, which CI leaves out")


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Generator[None, object, object]:
    """Reject patterns that match none of a function's cases, or all of them."""
    collected = yield
    if not isinstance(collected, list) or not collected:
        return collected
    marker = collected[0].get_closest_marker("thorough")
    if marker is None or not marker.args:
        return collected
    name = collected[0].originalname
    for pattern in marker.args:
        if not any(fnmatchcase(_case_id(item), pattern) for item in collected):
            pytest.fail(f"{name} has no case {pattern!r}; correct its mark 'thorough'")
    if all(map(_is_repetition, collected)):
        pytest.fail(f"the mark 'thorough' of {name} leaves no case to CI")
    return collected


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if is_thorough():
        return
    config.hook.pytest_deselected(items=[item for item in items if _is_repetition(item)])
    items[:] = [item for item in items if not _is_repetition(item)]


def _is_repetition(item: pytest.Item) -> bool:
    marker = item.get_closest_marker("thorough")
    if marker is None:
        return False
    patterns = marker.args or ["*"]
    return any(fnmatchcase(_case_id(item), pattern) for pattern in patterns)


def _case_id(item: pytest.Item) -> str:
    callspec = getattr(item, "callspec", None)
    return callspec.id if callspec else ""
