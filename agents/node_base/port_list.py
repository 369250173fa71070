"""Files in which a node describes its host sockets to the interconnect of its machine."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import logging
    from collections.abc import Sequence
    from pathlib import Path

# A file's name is the node's real address and one of these suffixes.  The first lists the protocol
# and number of each host port.  The second lists the real address of each neighbor whose
# connections are signed (TCP MD5), and the key.
PORTS: Final = ".ports"
KEYS: Final = ".keys"
RETRY_S: Final = 1.0


class PortList:
    """One such file, in a private directory; it does not exist while its list is empty."""

    def __init__(self, directory: Path, name: str, log: logging.Logger) -> None:
        self._path = directory / name
        self._log = log
        self._written: Sequence[object] | None = None
        self._retry: asyncio.TimerHandle | None = None

    def write(self, entries: Sequence[object]) -> None:
        """Replace the list atomically; retry if that fails, as on a full disk."""
        failed_before, self._retry = self._retry, None
        if failed_before is not None:
            failed_before.cancel()
        if entries == self._written:
            return
        draft = self._path.with_suffix(".new")
        try:
            if entries:
                self._path.parent.mkdir(mode=0o700, exist_ok=True)
                draft.write_text(json.dumps(entries))
                draft.replace(self._path)
            else:
                self._path.unlink(missing_ok=True)
        except OSError as error:
            if failed_before is None:
                self._log.error("cannot describe this node's ports to other machines: %s", error)
            self._retry = asyncio.get_running_loop().call_later(RETRY_S, self.write, entries)
        else:
            self._written = entries
