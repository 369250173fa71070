"""Installs the network hooks for the first ``serve`` block, and removes them after the last."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from podwire.testing.serving.network.entrances import ENTRANCES, api_entrance
from podwire.testing.serving.network.guard import install_guard
from podwire.testing.serving.network.libraries import LIBRARIES
from podwire.testing.serving.network.loop_hooks import LOOP
from podwire.testing.serving.network.native_code import checking_native_code
from podwire.testing.serving.network.plain_sockets import discard_dead_sockets
from podwire.testing.serving.network.select_hooks import SELECT
from podwire.testing.serving.network.socket_hooks import SOCKETS

if TYPE_CHECKING:
    from collections.abc import Generator


@contextlib.contextmanager
def intercepting(api_server: str) -> Generator[None]:
    """Send the network calls of served code on the running loop through its pods.

    ``api_server`` is the URL that the ``Cluster`` object and its kubeconfig use.
    """
    loop, url = asyncio.get_running_loop(), urlsplit(api_server)
    entrance = api_entrance(url.hostname or "", url.port or 0)
    install_guard()
    with (
        SOCKETS.installed(),
        SELECT.installed(),
        LIBRARIES.installed(),
        LOOP.installed(loop),
        checking_native_code(),
    ):
        ENTRANCES.append(entrance)
        try:
            yield
        finally:
            ENTRANCES.remove(entrance)
            discard_dead_sockets()
