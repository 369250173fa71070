"""Forwards a host port to an address in the cluster."""

from __future__ import annotations

import asyncio
import functools
import logging
from typing import TYPE_CHECKING

from podwire.emulator.net.aio.relay import Relays

if TYPE_CHECKING:
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork


async def open_forwarder(network: AsyncioNetwork, address: str, port: int) -> asyncio.Server:
    """Listen on a free loopback port; forward connections through ``network``."""
    relays = Relays(logging.getLogger("podwire"), logging.DEBUG)
    dial = functools.partial(network.create_connection, host=address, port=port)
    factory = relays.factory(dial, f"forwarder to {address}:{port}")
    return await asyncio.get_running_loop().create_server(factory, "127.0.0.1", 0)
