"""Prepares Pyodide for Podwire; the loader calls ``boot`` before it imports anything else."""

from __future__ import annotations

import asyncio
import importlib
import sys
import warnings

from podwire.emulator.base.errors import PodwireError


def boot() -> None:
    """Install the replacements, and free the thread for the simulated event loop."""
    if not _is_pyodide():
        raise PodwireError("the replacements for compiled libraries are only for the browser")
    from podwire.emulator.browser.replacements.unavailable import UnavailableLibraries

    for name in ("jq", "orjson", "re2", "signal", "ssl"):
        sys.modules[name] = importlib.import_module(f"{__package__}.replacements.{name}")
    sys.meta_path.insert(0, UnavailableLibraries())
    warnings.filterwarnings("ignore", category=RuntimeWarning, module="google_crc32c")  # "slow"
    # Pyodide's own loop counts as running from the start, which would keep others from running.
    asyncio._set_running_loop(None)


def _is_pyodide() -> bool:
    return sys.platform == "emscripten"
