"""Writes Warning Events on Calico's resources that have parts without effect (shell).

It watches the datastore, so it also sees what calicoctl writes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.resources.crds import GROUP, SERVED, VERSION
from podwire.agents.calico.resources.effective_fields import warnings_about
from podwire.agents.calico.resources.kinds import parse_key, resource_prefix
from podwire.agents.calico.store.mirror import Mirror

if TYPE_CHECKING:
    import logging

    from podwire.agents.calico.store.datastore import Datastore
    from podwire.emulator.kube.client.events import EventRecorder

REASON: Final = "NotEmulated"
# The API server's limit for the note of an Event.
MAX_MESSAGE: Final = 1024


class WarningEvents:
    """Writes one Event for each change that adds warnings to a resource."""

    def __init__(
        self,
        datastore: Datastore,
        recorder: EventRecorder,
        log: logging.Logger,
        families: tuple[int, ...] = (4,),
    ) -> None:
        self._families = families
        self._recorder = recorder
        prefixes = [resource_prefix(kind) for kind in SERVED]
        self.mirror = Mirror(datastore, prefixes, self._keys_changed, log)
        # The uid and the current warnings of the resources that have any, by key.
        self._reported: dict[str, tuple[str, tuple[str, ...]]] = {}

    async def run(self) -> None:
        """Watch the datastore until cancelled."""
        await self.mirror.run()

    def _keys_changed(self, keys: tuple[str, ...]) -> None:
        for key in keys:
            earlier_uid, earlier = self._reported.pop(key, ("", ()))
            kvp, identity = self.mirror.items.get(key), parse_key(key)
            if kvp is None or identity is None:
                continue
            try:
                found = warnings_about(kvp.value, self._families)
                uid = str(kvp.value["metadata"].get("uid") or "")
            except AttributeError, KeyError, TypeError:
                continue  # Any client may write to etcd; the daemons log what they cannot parse.
            if found:
                self._reported[key] = uid, found
            if new := [text for text in found if uid != earlier_uid or text not in earlier]:
                reference = {
                    "apiVersion": f"{GROUP}/{VERSION}",
                    "kind": identity.kind,
                    "name": identity.name,
                    "uid": uid,
                }
                if identity.namespace:
                    reference["namespace"] = identity.namespace
                message = "; ".join(new)[:MAX_MESSAGE]
                self._recorder.event_about(reference, "Warning", REASON, message)
