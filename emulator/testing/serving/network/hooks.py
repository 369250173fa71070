"""Installs the network hooks for the first ``serve`` block, and removes them after the last."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections import Counter
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from podwire.emulator.testing.patches.installer import Patches
from podwire.emulator.testing.serving.network.guard import ENTRANCES, install_guard
from podwire.emulator.testing.serving.network.libraries import hook_libraries
from podwire.emulator.testing.serving.network.loop_hooks import hook_loop
from podwire.emulator.testing.serving.network.socket_hooks import hook_sockets

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

_LOCK: Final = threading.Lock()
# By event loop; None is the process.
_USERS: Final[Counter[object]] = Counter()
_PATCHES: Final[dict[object, Patches]] = {}


@contextlib.contextmanager
def intercepting(api_server: str) -> Generator[None]:
    """Send the network calls of served code on the running loop through its pods.

    ``api_server`` is the URL that the ``Cluster`` object and its kubeconfig use.
    """
    loop, url = asyncio.get_running_loop(), urlsplit(api_server)
    address = (url.hostname or "", url.port or 0)
    install_guard()
    with _shared(None, _hook_process), _shared(loop, lambda patches: hook_loop(patches, loop)):
        ENTRANCES.append(address)
        try:
            yield
        finally:
            ENTRANCES.remove(address)


def _hook_process(patches: Patches) -> None:
    hook_sockets(patches)
    hook_libraries(patches)


@contextlib.contextmanager
def _shared(key: object, install: Callable[[Patches], None]) -> Generator[None]:
    try:
        with _LOCK:
            _USERS[key] += 1
            if key not in _PATCHES:
                install(_PATCHES.setdefault(key, Patches()))
        yield
    finally:
        with _LOCK:
            _USERS[key] -= 1
            if not _USERS[key]:
                del _USERS[key]
                _PATCHES.pop(key).restore()
