"""Reads the API objects of a cluster with a real control plane.

kube-apiserver stores objects as protobuf, with the schemas of its own version.  etcd therefore only
shows which keys have changed, and their kinds; the objects come from the API server.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of, parse_json
from podwire.emulator.kube.client.discovery import deletable, discover
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.testing.cleanup import Stored
from podwire.testing.shared_cleanup.inventory import PREFIX, Inventory, read_custom

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.etcd.client import EtcdClient

# On a busy host, kube-apiserver can take a minute to start.
READY_TIMEOUT_S: Final = 120.0
POLL_S: Final = 0.1
_PROTOBUF: Final = b"k8s\0"
# The tags of the first two fields of a message, if they are strings or messages.
_FIRST_FIELD: Final = 0x0A
_SECOND_FIELD: Final = 0x12
# The API server's own records, which it serves as no resource, although they have an API's kind.
_INTERNAL: Final = ("/registry/masterleases/", "/registry/peerserverleases/", "/registry/ranges/")


def type_of(value: bytes) -> tuple[str, str] | None:
    """Return the API version and kind of a stored value; None if it is not an API object."""
    try:
        if value.startswith(_PROTOBUF):
            type_meta, _ = _field(value.removeprefix(_PROTOBUF), _FIRST_FIELD)
            api_version, rest = _field(type_meta, _FIRST_FIELD)
            return api_version.decode(), _field(rest, _SECOND_FIELD)[0].decode()
        obj = parse_json(value)
        return str(obj["apiVersion"]), str(obj["kind"])
    except ValueError, LookupError, TypeError:  # another program's data
        return None


def _field(data: bytes, tag: int) -> tuple[bytes, bytes]:
    """Return the first field of a message, which is shorter than 128 bytes, and the rest."""
    if data[0] != tag or data[1] >= 0x80:
        raise ValueError("not the type of a built-in object")
    end = 2 + data[1]
    return data[2:end], data[end:]


def address_of(key: str, resource: Resource) -> tuple[str, str]:
    """Return the namespace and name with which an object's key ends."""
    *_, namespace, name = key.split("/")
    return namespace if resource.namespaced else "", name


class RealReader:
    """Refreshes inventories through an API server."""

    def __init__(self, client: RestClient) -> None:
        self._client = client
        # By group and kind.
        self._resources: dict[tuple[str, str], Resource] = {}

    async def wait_until_ready(self) -> None:
        """Wait for the API server, which a fault of the test may have restarted."""
        deadline = asyncio.get_running_loop().time() + READY_TIMEOUT_S
        while not await self._is_ready():
            if asyncio.get_running_loop().time() > deadline:
                raise PodwireError(
                    f"the shared cluster's API server is not ready after {READY_TIMEOUT_S:.0f} s; "
                    "check the logs with --podwire-logs"
                )
            await asyncio.sleep(POLL_S)

    async def _is_ready(self) -> bool:
        try:
            return (await self._client.raw("GET", "/readyz")).status == 200
        except ApiUnreachableError:
            return False

    async def refreshed(self, inventory: Inventory, etcd: EtcdClient) -> Inventory:
        """Return the current inventory; an object may be newer than its revision."""
        revision, objects, values = await inventory.read_changes(etcd)
        types = {
            key: found
            for key, value in values.items()
            if key.startswith(PREFIX)
            and not key.startswith(_INTERNAL)
            and (found := type_of(value))
        }
        keys_by_type: dict[tuple[str, str], list[str]] = {}
        for key, stored_type in types.items():
            keys_by_type.setdefault(stored_type, []).append(key)
        await self._discover(keys_by_type)
        reads = (self._read(*stored_type, keys) for stored_type, keys in keys_by_type.items())
        for found_objects in await asyncio.gather(*reads):
            objects |= found_objects
        # With either control plane, a pod network stores JSON under its own prefix.
        others = {key: value for key, value in values.items() if not key.startswith(PREFIX)}
        return Inventory(revision, objects | read_custom(others, objects.values()))

    async def _discover(self, types: Iterable[tuple[str, str]]) -> None:
        """Ask for the served resources, unless those of all these types are known."""
        kinds = {(api_version.rpartition("/")[0], kind) for api_version, kind in types}
        if not kinds <= self._resources.keys():
            served = deletable((await discover(self._client)).served)
            self._resources = {(each.group, each.kind): each for each in served}

    async def _read(self, api_version: str, kind: str, keys: list[str]) -> dict[str, Stored]:
        """Read the objects of some keys; those that were deleted meanwhile are left out."""
        group, _, version = api_version.rpartition("/")
        preferred = self._resources.get((group, kind))
        if preferred is None:
            return {}
        # The stored version needs no conversion webhook, but it may not be served.
        for resource in (preferred._replace(version=version), preferred):
            try:
                listed = (await self._client.list(resource)).items
            except ApiError as error:
                if not error.is_not_found:
                    raise
                continue
            objects = {(namespace_of(obj), name_of(obj)): obj for obj in listed}
            found = {key: objects.get(address_of(key, resource)) for key in keys}
            return {key: Stored(resource, obj) for key, obj in found.items() if obj}
        return {}
