"""Reads confd's state from stored resources in one step."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.calico.confd.core.state import State, StateReader

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.calico.store.datastore import KVPair
    from podwire.emulator.net.addr import Prefix


def read_state(
    items: Iterable[KVPair], owned: Mapping[str, tuple[Prefix, ...]], version: int = 4
) -> State:
    """Parse stored resources into a State; ``owned`` is the result of ``owned_blocks``."""
    found = {kvp.key: kvp for kvp in items}
    reader = StateReader(version)
    reader.note(found, found)
    return reader.read(owned)
