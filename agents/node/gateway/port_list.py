"""Lists a node's host ports in a file, so that other machines of the cluster can offer them too."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import logging
    from pathlib import Path


class PortList:
    """The file ``HOST.json`` in a directory that the machine's gateway follows."""

    def __init__(self, directory: Path, host: str, log: logging.Logger) -> None:
        self._path = directory / f"{host}.json"
        self._log = log
        self._written: list[tuple[str, int, bool]] | None = None

    def write(self, ports: list[tuple[str, int, bool]]) -> None:
        """Replace the list: each port's protocol and number, and whether it is guarded."""
        if ports == self._written:
            return
        draft = self._path.with_suffix(".new")
        try:
            if ports:
                self._path.parent.mkdir(mode=0o700, exist_ok=True)
                draft.write_text(json.dumps(sorted(ports)))
                draft.replace(self._path)
            else:
                self._path.unlink(missing_ok=True)
        except OSError as error:
            self._log.error("other machines cannot offer this node's ports: %s", error)
        else:
            self._written = ports
