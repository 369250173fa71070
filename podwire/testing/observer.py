"""How a cluster finds the pytest run that it belongs to, whoever has created it."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    import asyncio


class Observer(Protocol):
    """The interface through which a ``Cluster`` notifies and queries the pytest plugin."""

    def on_started(self, cluster: Any) -> None:
        """Note that a cluster is running."""

    async def on_failure(self, cluster: Any) -> None:
        """Describe a cluster that is about to stop because of an exception."""

    def on_stopping(self, cluster: Any) -> None:
        """Note that a cluster is no longer running."""

    def remedy_for(self, loop: asyncio.AbstractEventLoop) -> str | None:
        """Return how the current test can run on the event loop of a fixture."""

    def base_directory(self) -> str | None:
        """Return the value of pytest's ``--basetemp``."""


def current_observer() -> Observer | None:
    """Return the observer of the current pytest run, or None outside pytest.

    The plugin cannot register itself here, because it imports nothing until a test needs it.
    """
    state = sys.modules.get("podwire.testing.plugin.state")
    observer: Observer | None = None if state is None else state.cluster_watch()
    return observer


def shared_directories() -> list[str]:
    """Return the test's directories that may lie outside the host's temporary directory."""
    observer = current_observer()
    base = None if observer is None else observer.base_directory()
    return [] if base is None else [os.path.realpath(base)]
