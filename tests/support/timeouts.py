"""A pytest plugin that keeps a hanging test from blocking the whole run.

pytest-timeout interrupts a test only once, and stops its timer at the first failure.  Cleanup code
that hangs afterwards would run forever, without a word about which test it belongs to.
"""

from __future__ import annotations

import signal
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from collections.abc import Generator

    from pytest_timeout import Settings

_SETTINGS: pytest.StashKey[Settings] = pytest.StashKey()


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Settings) -> Generator[None, bool, bool]:
    """Repeat the interruption until the test has ended."""
    item.stash[_SETTINGS] = settings
    result = yield
    remaining_s, _ = signal.getitimer(signal.ITIMER_REAL)
    if remaining_s:
        signal.setitimer(signal.ITIMER_REAL, remaining_s, settings.timeout)
    return result


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> None:
    """Start the timer again, so that the fixtures of a failed test also have a limit."""
    if settings := item.stash.get(_SETTINGS, None):
        item.ihook.pytest_timeout_cancel_timer(item=item)
        item.ihook.pytest_timeout_set_timer(item=item, settings=settings)
