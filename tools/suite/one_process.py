"""A pytest plugin that fails a test of the fast tiers if it ran another process.

A process takes longer than most of these tests.  The kernel's accounting of finished children
reveals one at no cost, whereas an audit hook would slow down every ``id()`` and ``deepcopy``.
"""

from __future__ import annotations

import resource
from typing import TYPE_CHECKING, Final

import pytest

if TYPE_CHECKING:
    from collections.abc import Generator

TIERS: Final = ("tests/unit/", "tests/property/", "tests/sim/")
# Only a fresh interpreter shows what a module imports.
EXEMPT: Final = "tests/unit/completeness/"


def pytest_collection_finish(session: pytest.Session) -> None:
    # In a mixed run, the process of an earlier test may end at any time.
    if all(item.nodeid.startswith(TIERS) for item in session.items):
        session.config.pluginmanager.register(_NoChildren())


class _NoChildren:
    def __init__(self) -> None:
        self._before = 0

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self) -> None:
        self._before = _page_faults_of_children()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> Generator[None]:
        yield
        if _page_faults_of_children() != self._before and not item.nodeid.startswith(EXEMPT):
            pytest.fail("this test ran a process; move it to e2e or interop", pytrace=False)


def _page_faults_of_children() -> int:
    return resource.getrusage(resource.RUSAGE_CHILDREN).ru_minflt
