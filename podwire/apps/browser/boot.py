"""Prepares an interpreter for a browser's cluster, before anything else is imported."""

from __future__ import annotations

import asyncio
import importlib
import sys
import warnings

from podwire.emulator.base.browser_mode import IN_BROWSER
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.imports import importing


def boot() -> None:
    """Install the replacements in Pyodide, and free the thread for the simulated event loop."""
    if not _is_pyodide():
        raise PodwireError("the replacements for compiled libraries are only for the browser")
    _replace("jq", "re2", "signal")
    behave_as_in_browser()
    warnings.filterwarnings("ignore", category=RuntimeWarning, module="google_crc32c")  # "slow"
    # Pyodide's own loop counts as running from the start, which would keep others from running.
    asyncio._set_running_loop(None)


def import_session() -> object:
    """Return the class ``Session`` to the page's worker, after ``boot``."""
    with importing("podwire.apps.browser.session"):
        from podwire.apps.browser.session import Session
    return Session


def behave_as_in_browser() -> None:
    """Install the replacements that affect a run; CPython needs ``-X`` with ``AS_IN_BROWSER``."""
    if not IN_BROWSER:
        raise PodwireError("only 'podwire learn replay' can start this interpreter")
    from podwire.apps.browser.replacements.unavailable import UnavailableLibraries

    _replace("ssl")
    sys.meta_path.insert(0, UnavailableLibraries())
    # These import aiohttp, which must see the replacements above.
    from podwire.apps.browser.replacements import loop_clocks, task_order

    loop_clocks.install()
    task_order.install()


def _replace(*names: str) -> None:
    for name in names:
        sys.modules[name] = importlib.import_module(f"{__package__}.replacements.{name}")


def _is_pyodide() -> bool:
    return sys.platform == "emscripten"
