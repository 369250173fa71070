"""The guestbook's data: keys with their values, and the replicas that follow."""

from __future__ import annotations

from typing import Any, Final

from podwire.emulator.userland.images.agnhost.core.go_text import marshal_map

# A key and its value come in one URL of at most 8 KiB, so the store stays below 32 MiB.
MAX_KEYS: Final = 4096
MAX_REPLICAS: Final = 256


class GuestStoreError(Exception):
    """There is no room."""


class GuestStore:
    """A primary or a replica."""

    def __init__(self) -> None:
        self.values: dict[str, Any] = {}
        self.replicas: list[str] = []

    def get(self, key: str) -> str:
        """The answer of /get: one value, or all of them."""
        data = self.values.get(key, "") if key else dict(sorted(self.values.items()))
        return marshal_map({"data": data})

    def set(self, key: str, value: str) -> None:
        """Keep a value; raises GuestStoreError."""
        if key not in self.values and len(self.values) >= MAX_KEYS:
            raise GuestStoreError(f"the guestbook holds at most {MAX_KEYS} keys")
        self.values[key] = value

    def register(self, address: str) -> str:
        """Add a replica and return everything it must know; raises GuestStoreError."""
        if len(self.replicas) >= MAX_REPLICAS:
            raise GuestStoreError(f"the guestbook holds at most {MAX_REPLICAS} replicas")
        self.replicas.append(address)
        return self.get("")
