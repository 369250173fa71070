"""The lock in etcd that lets only one control plane run: its allocators assume that it is alone.

Every write of the holder compares the holder's key, so taking the lock is always safe, and only the
time to take it needs care.  A successor in the same directory takes it immediately.  Any other
control plane writes a probe, which a live holder deletes, and takes over if the probe stays.
Unlike a lease, this costs a single control plane nothing, and it keeps the lock through any pause.

The key stays after its holder has stopped, so it also shows which kind and version of control plane
wrote the data.  A control plane that cannot open that data does not get the lock.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import os
import socket
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.state.contents import LOCK_ID
from podwire.cluster.state.version_skew import BUILT_IN, find_skew
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.notices import level_of
from podwire.emulator.base.values import value_class
from podwire.emulator.host.server_programs import VERSION
from podwire.etcd.client import Code, Delete, EtcdError, Put, mod_revision

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.etcd.client import EtcdClient

# Below /registry/, which the control plane's etcd user may already write.
PREFIX: Final = b"/registry/podwire/lock/"
HOLDER: Final = PREFIX + b"holder"
PROBE: Final = PREFIX + b"probe"
# Every control plane creates this object.  A real one stores it as protobuf, with this prefix.
FIRST_OBJECT: Final = b"/registry/namespaces/default"
_PROTOBUF: Final = b"k8s\0"
PROBE_INTERVAL_S: Final = 1.0
# Counted in responses of etcd, not in seconds: without etcd, the holder cannot respond either.
MAX_UNANSWERED: Final = 10
RETRY_S: Final = 0.5
RELEASE_TIMEOUT_S: Final = 0.5


class LockLostError(UsageError):
    """Another control plane has taken over."""


@value_class
class Holder:
    """A control plane; ``id`` stays the same when it restarts."""

    id: str
    description: str
    # It has stopped.  The key stays, so that an earlier holder sees that it has lost the lock.
    has_left: bool = False
    # The version of a real control plane; "" for the built-in one.
    kubernetes: str = ""

    def encode(self) -> bytes:
        return json.dumps(asdict(self)).encode()

    @classmethod
    def decode(cls, value: bytes) -> Holder:
        """Read a stored value, which may lack the last field."""
        try:
            found = json.loads(value)
            text = "".join(filter(str.isprintable, found["description"]))
            version = found.get("kubernetes", "")
            if version and not VERSION.fullmatch(version):
                raise ValueError(version)
            return cls(found["id"], text, found["has_left"], version)
        except ValueError, KeyError, TypeError:
            return cls("", "an unknown control plane")


def holder_of(plan: ClusterPlan) -> Holder:
    """The control plane of a plan; raises UsageError if its directory cannot be written."""
    description = f"the control plane of cluster {plan.spec.name} at {plan.server}"
    if plan.embedded_etcd:
        return Holder("embedded", description, kubernetes=plan.kubernetes_version)
    path, host = plan.directory / LOCK_ID, socket.gethostname()
    try:
        if not path.exists():
            replace_file(path, os.urandom(16).hex().encode())
        # A copy of the directory has the same file, so the ID includes what differs in a copy.
        parts = (path.read_text(errors="replace"), str(path.stat().st_ino), host, plan.server)
    except OSError as error:
        raise UsageError(f"{path}: cannot be written ({error.strerror})") from None
    description += f" on host {host}"
    return Holder(" ".join(parts), description, kubernetes=plan.kubernetes_version)


async def reject_foreign_data(client: EtcdClient) -> None:
    """Raise UsageError if a kube-apiserver that Podwire did not start has objects in this etcd."""
    found = (await client.get(FIRST_OBJECT)).kvs
    if found and found[0].value.startswith(_PROTOBUF) and not (await client.get(HOLDER)).kvs:
        raise UsageError(
            "etcd has the data of a kube-apiserver that Podwire did not start; use an empty etcd"
        )


class _Keys(NamedTuple):
    holder: Holder | None
    # Both are 0 if the key does not exist.
    revision: int
    probe_revision: int


class ControlPlaneLock:
    """See the module.  It is the ``Fence`` of the control plane's other etcd clients."""

    key = HOLDER

    def __init__(self, client: EtcdClient, own: Holder, log: logging.Logger) -> None:
        # The revision at which this control plane holds the key; -1 before it takes the lock.
        self.revision = -1
        self._client = client
        self._own = own
        self._log = log
        self._verifying = asyncio.Lock()
        self._successor: Holder | None = None

    async def try_acquire(self) -> Holder | None:
        """Take the lock, or return its holder once that has responded; raises EtcdError.

        Raises UsageError if this control plane cannot open the data.
        """
        first: _Keys | None = None
        unanswered = 0
        while True:
            keys = await self._read()
            holder = keys.holder
            if holder is None or holder.has_left or holder.id == self._own.id:
                await self._check_data(holder)
                if await self._take(keys):
                    return None
            elif first is not None and keys != first:
                return holder
            elif unanswered >= MAX_UNANSWERED:
                await self._check_data(holder)
                if await self._take(keys):
                    self._log.warning("took over from %s: it does not respond", holder.description)
                    return None
            else:
                if first is None:
                    first = keys._replace(probe_revision=await self._probe())
                unanswered += 1
                await asyncio.sleep(PROBE_INTERVAL_S)

    async def acquire(self) -> None:
        """Wait for etcd and for the lock."""
        awaited: Holder | None = None
        problem = ""
        while True:
            try:
                holder = await self.try_acquire()
            except EtcdError as error:
                level = logging.DEBUG if str(error) == problem else level_of(error)
                self._log.log(level, "cannot take the control plane's lock yet: %s", error)
                problem = str(error)
                await asyncio.sleep(RETRY_S)
                continue
            if holder is None:
                if awaited is not None:
                    self._log.info("acquired the lock in etcd")
                return
            if holder != awaited:
                self._log.warning("waiting for the lock in etcd, held by %s", holder.description)
            awaited = holder

    @contextlib.asynccontextmanager
    async def held(self, *, releases: bool) -> AsyncIterator[None]:
        """Run the body with the lock; if that is lost, raise a group with LockLostError."""
        await self.acquire()
        try:
            async with asyncio.TaskGroup() as group:
                keeping = group.create_task(self._keep(), name="controlplane.lock")
                yield
                keeping.cancel()
        finally:
            if releases:
                await self.release()

    async def release(self) -> None:
        """Spare the next control plane its wait, if etcd responds."""
        with contextlib.suppress(EtcdError, TimeoutError):
            async with asyncio.timeout(RELEASE_TIMEOUT_S):
                value = replace(self._own, has_left=True).encode()
                await self._client.put_at(HOLDER, value, self.revision)

    async def verify(self) -> None:
        """See ``Fence``.  The key may also have been deleted, or restored from a snapshot."""
        async with self._verifying:
            while self._successor is None:
                keys = await self._read()
                if keys.holder is not None and keys.holder.id != self._own.id:
                    self._successor = keys.holder
                elif keys.revision == self.revision:
                    if keys.probe_revision:
                        await self._client.delete(PROBE)
                    return
                elif await self._take(keys):
                    return
        raise EtcdError(Code.ABORTED, f"{self._successor.description} has taken over")

    async def _keep(self) -> None:
        """Answer probes until the lock is lost."""
        while self._successor is None:
            try:
                async with self._client.watch(PREFIX, prefix=True) as batches:
                    await self.verify()
                    async for _ in batches:
                        await self.verify()
            except EtcdError as error:
                self._log.debug("watch of the lock failed: %s", error)
            if self._successor is None:
                await asyncio.sleep(RETRY_S)
        raise LockLostError(f"lost the lock in etcd: {self._successor.description} has taken over")

    async def _check_data(self, last: Holder | None) -> None:
        """Raise UsageError if etcd has objects that this control plane cannot open."""
        # The data that early releases stored has no lock.
        skew = find_skew(BUILT_IN if last is None else last.kubernetes, self._own.kubernetes)
        if skew is not None and (await self._client.get(FIRST_OBJECT)).kvs:
            raise UsageError(
                f"etcd {skew.reason}; run 'podwire up' {skew.remedy}, or use an empty etcd"
            )

    async def _read(self) -> _Keys:
        found = {kv.key: kv for kv in (await self._client.get(PREFIX, prefix=True)).kvs}
        holder, probe = found.get(HOLDER), found.get(PROBE)
        return _Keys(
            None if holder is None else Holder.decode(holder.value),
            0 if holder is None else holder.mod_revision,
            0 if probe is None else probe.mod_revision,
        )

    async def _probe(self) -> int:
        """Return the revision of a new probe, or of the one that is not yet answered."""
        written = await self._client.put_at(PROBE, self._own.encode(), 0)
        return written.revision if written.current is None else written.current.mod_revision

    async def _take(self, keys: _Keys) -> bool:
        """Write the holder's key unless ``keys`` are outdated."""
        try:
            result = await self._client.txn(
                compare=[
                    mod_revision(HOLDER) == keys.revision,
                    mod_revision(PROBE) == keys.probe_revision,
                ],
                success=[Put(HOLDER, self._own.encode()), Delete(PROBE)],
            )
        except EtcdError as error:
            is_ours = keys.holder is None or keys.holder == self._own
            if error.code is not Code.RESOURCE_EXHAUSTED or not is_ours:
                raise
            # A full etcd still allows reads and deletions, with which users make room.
            self.revision = keys.revision
            return True
        if result.succeeded:
            self.revision = result.revision
        return result.succeeded
