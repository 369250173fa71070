"""Sends commands to BIRD's control socket, for ``calicoctl node status``."""

from __future__ import annotations

import asyncio
from typing import Final

from podwire.agents.calico.ctl.core.node_status import END
from podwire.emulator.net.aio.unix_streams import open_unix

# As in the real calicoctl.
BIRD_TIMEOUT_S: Final = 2.0
# The longest line of BIRD's table.
MAX_LINE: Final = 64 * 1024


async def query_bird(path: str, line: str) -> list[str]:
    """Send a command to BIRD's control socket; returns the reply without its last line.

    Raises OSError if BIRD does not answer in time.
    """
    async with asyncio.timeout(BIRD_TIMEOUT_S):
        reader, writer = await open_unix(path, limit=MAX_LINE)
        try:
            await reader.readline()
            writer.write(f"{line}\n".encode())
            lines: list[str] = []
            while data := await reader.readline():
                text = data.decode("utf-8", "replace").rstrip("\n")
                if text.startswith(END):
                    return lines
                lines.append(text)
            raise ConnectionResetError("bird closed its control socket")
        finally:
            writer.close()
