"""An informer without a server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.client.store import Store

if TYPE_CHECKING:
    from podwire.emulator.kube.client.informer import Handler
    from podwire.emulator.kube.client.store import IndexFunction


class Collection:
    """The test supplies each change."""

    def __init__(self) -> None:
        self.lister = Store()
        self.handlers: list[Handler] = []

    def add_index(self, name: str, function: IndexFunction) -> None:
        self.lister.index_by(name, function)

    def add_handler(self, handler: Handler) -> None:
        self.handlers.append(handler)

    def put(self, obj: dict[str, Any]) -> None:
        old = self.lister.put(obj)
        for handler in self.handlers:
            handler("ADDED" if old is None else "MODIFIED", old, obj)

    def remove(self, key: str) -> None:
        if (old := self.lister.remove(key)) is not None:
            for handler in self.handlers:
                handler("DELETED", old, None)
