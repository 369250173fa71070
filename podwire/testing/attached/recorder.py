"""Writes a run's requests to the API server into its ledger, before they take effect."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.meta import controller_of, uid_of
from podwire.emulator.kube.client.rest import RawResponse, RestClient
from podwire.testing.attached.entries import Created, Edited
from podwire.testing.attached.keeping import CLAIM
from podwire.testing.attached.ledger import exclusive_turn
from podwire.testing.attached.reading import read
from podwire.testing.attached.removal import contents_of
from podwire.testing.attached.requests import metadata_in, with_field_manager, write_of
from podwire.testing.attached.writers import is_written_by_hand, with_write, writes_between
from podwire.testing.backends.cluster_client import ClusterClient
from podwire.testing.objects import Objects

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.testing.attached.ledger import Ledger
    from podwire.testing.attached.requests import Write

    # Sends the request, with additional query parameters.
    Send = Callable[[Mapping[str, str]], Awaitable[RawResponse]]

MAX_OWNER_DEPTH: Final = 8
_DRY_RUN: Final = {"dryRun": "All"}


class Recorder:
    """Records writes; ``reader`` is an administrator's client.  An object's key is its UID."""

    def __init__(self, ledger: Ledger, reader: RestClient) -> None:
        self._ledger = ledger
        self._reader = reader
        self._objects = Objects(reader)

    async def owns(self, obj: Object, depth: int = MAX_OWNER_DEPTH) -> bool:
        """Return whether the run has created an object, or a direct or indirect owner of it."""
        references = obj["metadata"].get("ownerReferences") or ()
        if any(self._has_created(each["uid"]) for each in (obj["metadata"], *references)):
            return True
        for reference in references if depth else ():
            try:
                resource = (await self._objects.kind_of(reference)).resource
            except UsageError:
                continue  # the owner's kind no longer exists
            collection = resource.path(namespace_of(obj) if resource.namespaced else "")
            for owner in await read(self._reader, collection, reference["name"]):
                if uid_of(owner) == reference["uid"] and await self.owns(owner, depth - 1):
                    return True
        return False

    async def may_delete(self, obj: Object) -> bool:
        """Return whether an object is the run's, or will be replaced."""
        return _is_replaceable(obj) or await self.owns(obj)

    async def _protected(self, collection: str, obj: Object) -> str:
        """Name somebody else's object that a deletion would remove; "" if there is none."""
        if not await self.may_delete(obj):
            return f"{collection.rpartition('/')[2]}/{name_of(obj)}"
        if isinstance(entry := self._ledger.entries.get(uid_of(obj)), Created):
            for name, inner in await contents_of(self._reader, entry):
                is_foreign = is_written_by_hand(inner) and uid_of(inner) not in self._ledger.entries
                if is_foreign and not await self.owns(inner):
                    return name
        return ""

    def _has_created(self, uid: str) -> bool:
        return isinstance(self._ledger.entries.get(uid), Created)

    async def record(
        self, write: Write, query: Mapping[str, str], body: bytes | None, send: Send
    ) -> RawResponse:
        """Send a write and return its response, unless it would delete somebody else's object."""
        if write.verb == "delete":
            return await self._delete(write, query, send)
        name, prefix = write.name, ""
        if write.verb == "create":
            name, prefix = await _new_name(body, send)
        existing = await read(self._reader, write.collection, name) if name else []
        if existing and write.verb != "create" and uid_of(existing[0]) not in self._ledger.entries:
            existing = await self._reserve(write)
        if not existing:
            return await self._create(
                Created(time.time(), write.collection, name, prefix=prefix), send
            )
        known = self._ledger.entries.get(uid_of(existing[0]))
        if write.verb != "create" and isinstance(known, Edited):
            return await self._edit(write, known, existing[0], send)
        response = await send({})
        if response.status == 200:
            await self.note_own_write(write, existing[0], response)
        return self._confirmed(write.collection, response)

    async def note_own_write(self, write: Write, before: Object, response: RawResponse) -> None:
        """Keep the cleanup from taking a write to the run's object for somebody else's."""
        versions = [json.loads(response.body)] if metadata_in(response.body) else []
        if write.verb == "scale":  # the response is not the object
            versions = await read(self._reader, write.collection, write.name)
        known = self._ledger.entries.get(uid_of(before))
        if versions and isinstance(known, Created):
            self._ledger.write(known.followed_by(before, versions[0]), known.uid)
        of_children, uid = self._ledger.created_by_children, uid_of(before)
        if versions and uid in of_children:
            of_children[uid] = with_write(of_children[uid], before, versions[0])

    async def _reserve(self, write: Write) -> list[Object]:
        """Read somebody else's object again, and keep other runs from deleting it."""
        async with exclusive_turn(self._ledger.path.parent):
            existing = await read(self._reader, write.collection, write.name)
            for obj in existing:
                self._share(write.collection, obj["metadata"])
        return existing

    def _share(self, collection: str, metadata: Object) -> None:
        """Record that the run uses an object, which it has not changed yet."""
        name, uid, managers = metadata["name"], metadata["uid"], metadata.get("managedFields") or ()
        if uid not in self._ledger.entries:
            self._ledger.write(Edited(time.time(), collection, name, uid, {}, {}, managers), uid)

    async def _create(self, intent: Created, send: Send) -> RawResponse:
        # The intent stays if the outcome is unknown, as after a cancellation.
        key = self._ledger.write(intent)
        try:
            response = await send({})
        except ApiUnreachableError as error:
            if not error.sent:
                self._ledger.erase(key)
            raise
        self._confirmed(intent.collection, response)
        if response.status == 200 and "uid" in (metadata := metadata_in(response.body)):
            self._share(intent.collection, metadata)  # another run has created it a moment earlier
        if response.status < 500:
            self._ledger.erase(key)
        return response

    def _confirmed(self, collection: str, response: RawResponse) -> RawResponse:
        """Record the object of a response that reports its creation."""
        if response.status == 201 and "uid" in (metadata := metadata_in(response.body)):
            entry = Created(time.time(), collection, metadata["name"], metadata["uid"])
            self._ledger.write(entry.followed_by({}, json.loads(response.body)), entry.uid)
        return response

    async def _edit(self, write: Write, known: Edited, before: Object, send: Send) -> RawResponse:
        def note(response: RawResponse) -> None:
            after = json.loads(response.body) if response.status == 200 else before
            if write.verb == "scale" and response.status == 200:
                replicas = dig(after, "spec", "replicas") or 0
                after = before | {"spec": before["spec"] | {"replicas": replicas}}
            self._ledger.write(known.followed_by(before, after), known.uid)

        # Only the API server knows what a patch will do, and this process may not live to see it.
        note(await send(_DRY_RUN))
        response = await send({})
        if response.status < 500:
            note(response)
        return self._confirmed(write.collection, response)

    async def _delete(self, write: Write, query: Mapping[str, str], send: Send) -> RawResponse:
        selectors = {key: query[key] for key in ("labelSelector", "fieldSelector") if key in query}
        doomed = await read(self._reader, write.collection, write.name, selectors)
        for obj in doomed:
            if name := await self._protected(write.collection, obj):
                return failure(
                    403,
                    "Forbidden",
                    f"{name} was not created by this attached run, which deletes "
                    "only its own objects; use another name, or delete it with 'podwire kubectl'",
                )
        response = await send({})
        if response.status < 400:
            left = await read(self._reader, write.collection, write.name, selectors)
            for obj in doomed:
                # The cleanup still has to remove the pods of a workload.
                if uid_of(obj) not in map(uid_of, left) and not dig(obj, "spec", "template"):
                    self._ledger.erase(uid_of(obj))
        return response


class ChildRecorder:
    """Notes which writes come from a test's child processes; they are not undone."""

    def __init__(self, ledgers: Sequence[Ledger], reader: RestClient) -> None:
        """``ledgers`` changes as the process's runs begin and end."""
        self._ledgers = ledgers
        self._reader = reader

    async def record(
        self, write: Write, query: Mapping[str, str], body: bytes | None, send: Send
    ) -> RawResponse:
        """Send a write and return its response."""
        is_edit = write.verb in ("update", "scale")
        before = await read(self._reader, write.collection, write.name) if is_edit else []
        response = await send({})
        for ledger in [*self._ledgers]:
            if response.status == 200 and before:
                await Recorder(ledger, self._reader).note_own_write(write, before[0], response)
            elif response.status == 201 and "uid" in (metadata := metadata_in(response.body)):
                writes = writes_between({}, json.loads(response.body))
                ledger.note_created_by_child(metadata["uid"], writes)
        return response


def _is_replaceable(obj: Object) -> bool:
    """Return whether a controller replaces an object, so that deleting it is only a fault."""
    controller = controller_of(obj)
    if controller is None or controller["kind"] == "CronJob":
        return False
    if obj.get("kind") == CLAIM:
        return False  # its replacement would be empty
    return dig(obj, "status", "phase") not in ("Succeeded", "Failed")


async def _new_name(body: bytes | None, send: Send) -> tuple[str, str]:
    """Return the name of the object that a request creates, or else its ``generateName``."""
    if metadata := metadata_in(body):
        return str(metadata.get("name") or ""), str(metadata.get("generateName") or "")
    # The API server decodes protobuf and YAML.
    metadata = metadata_in((await send(_DRY_RUN)).body)
    prefix = metadata.get("generateName", "")
    return "" if prefix else metadata.get("name", ""), prefix


def failure(code: int, reason: str, message: str) -> RawResponse:
    """Return a response with a failure Status, as the API server would."""
    status = {"apiVersion": "v1", "kind": "Status", "metadata": {}, "status": "Failure"}
    body = json.dumps({**status, "message": message, "reason": reason, "code": code})
    return RawResponse(code, {"Content-Type": "application/json"}, body.encode())


class RecordingClient(ClusterClient):
    """An administrator's client whose writes are recorded."""

    def __init__(self, config: KubeConfig, ledger: Ledger) -> None:
        super().__init__(config, user_agent="podwire-test")
        # With one limit of concurrent requests, writes could take all places from their own reads.
        self._reader = RestClient(config, user_agent="podwire-test")
        self._recorder = Recorder(ledger, self._reader)

    async def close(self) -> None:
        """See ``RestClient``."""
        await self._reader.close()
        await super().close()

    async def _once(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None,
        data: bytes | None,
        headers: Mapping[str, str] | None,
    ) -> RawResponse:
        once, query = super()._once, {**(params or {})}

        async def send(extra: Mapping[str, str]) -> RawResponse:
            if not extra:
                return await once(method, path, query or None, data, headers)
            # The reader does not repeat the API server's warnings.
            trial = {**query, **extra}
            return await self._reader.raw(method, path, params=trial, body=data, headers=headers)

        if (write := write_of(method, path, query)) is None:
            return await send({})
        query = with_field_manager(write, query, self._user_agent)
        return await self._recorder.record(write, query, data, send)
