"""The cluster's objects, by the names and manifests that kubectl takes."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire import features
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_bytes
from podwire.emulator.base.user_warnings import issue_warning
from podwire.emulator.kube.apimachinery.objects import is_true, name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import DEFINITIONS
from podwire.emulator.kube.client.responses import json_object, status_error
from podwire.emulator.kube.manifests.decoding import SUFFIXES
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import (
    Kind,
    find,
    of_object,
    read_discovery,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.kube.manifests import collector as manifests
else:
    manifests = features.deferred("emulator.kube.manifests.collector")

Manifest = str | os.PathLike[str] | Mapping[str, Any] | Iterable[Mapping[str, Any]]

DISCOVERY: Final = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
# What messages call a manifest that is not a file.
_UNNAMED: Final = "the manifest"
# As the owner of the fields that ``apply`` sets.
FIELD_MANAGER: Final = "podwire"
# A real API server needs a moment to serve a new definition, and never does if its names are taken.
SERVED_TIMEOUT_S: Final = 10.0
POLL_S: Final = 0.05


def read_manifest(manifest: Manifest) -> list[Object]:
    """Return the objects of a file, a directory, mappings, or a multi-line or JSON string.

    Raises UsageError with the file's name.  A value that a text loses causes a PodwireWarning.
    """
    if isinstance(manifest, Mapping):
        return manifests.objects_of([manifest], _UNNAMED)
    if not isinstance(manifest, str | os.PathLike):
        return manifests.objects_of(manifest, _UNNAMED)
    lost: list[str] = []
    collector = manifests.Collector(lost.append)
    if isinstance(manifest, str) and _is_text(manifest):
        objects = collector.read(manifest, _UNNAMED)
    else:
        names = map(str, _files(Path(manifest)))
        objects = [obj for name in names for obj in collector.read(read_bytes(name), name)]
    for warning in lost:
        issue_warning(warning, stacklevel=3)
    return objects


def _is_text(manifest: str) -> bool:
    return "\n" in manifest or manifest.removeprefix("\ufeff").lstrip().startswith("{")


def _files(path: Path) -> list[Path]:
    if not path.is_dir():
        return [path]
    return sorted(each for each in path.iterdir() if each.suffix in SUFFIXES and not each.is_dir())


class Objects:
    """Reads and writes objects; API discovery is cached, and repeated when a kind is missing."""

    def __init__(self, client: RestClient) -> None:
        self.client = client
        self._kinds: list[Kind] = []

    async def discover(self) -> list[Kind]:
        """Return all kinds that the server has now."""
        found: list[Kind] = []
        for path in ("/api", "/apis"):
            answer = await self.client.raw("GET", path, headers={"Accept": DISCOVERY})
            if answer.status >= 400:
                raise status_error(answer.status, answer.body, answer.headers)
            found += read_discovery(json_object(answer.body, "GET", path))
        self._kinds = found
        return found

    async def kind_of(self, obj: Object) -> Kind:
        """The kind of a manifest's object; UsageError if the server has none."""
        try:
            return of_object(self._kinds, obj, "the manifest")
        except UsageError:
            return of_object(await self.discover(), obj, "the manifest")

    async def kind(self, name: str) -> Kind:
        """Look up a name such as ``pods``, ``po`` or ``deployments.apps``; raises UsageError."""
        try:
            return find(self._kinds, name)
        except UsageError:
            return find(await self.discover(), name)

    async def apply(self, objects: Iterable[Object], namespace: str) -> list[Object]:
        """Create or change objects, as server-side apply does; returns them as stored."""
        stored = []
        for obj in objects:
            try:
                stored.append(await self._apply_one(obj, namespace))
            except ApiError as error:
                error.add_note(f"(in {obj.get('kind')}/{name_of(obj)})")
                raise
            if obj["apiVersion"] == DEFINITIONS.api_version and not is_true(
                stored[-1], "Established"
            ):
                await self._until_served(stored[-1])
        return stored

    async def _until_served(self, definition: Object) -> None:
        """Wait until discovery has a new definition's resource, so that its objects can follow."""
        if not any(version["served"] for version in definition["spec"]["versions"]):
            return
        now = asyncio.get_running_loop().time
        deadline = now() + SERVED_TIMEOUT_S
        while now() < deadline:
            if name_of(definition) in (kind.resource.qualified for kind in await self.discover()):
                return
            await asyncio.sleep(POLL_S)

    async def _apply_one(self, obj: Object, namespace: str) -> Object:
        kind = await self.kind_of(obj)
        metadata = obj.get("metadata") or {}
        if "name" not in metadata and metadata.get("generateName"):
            obj = {**obj, "metadata": {"namespace": namespace, **metadata}}
            return await self.client.create(kind.resource, obj)
        where = (namespace_of(obj) or namespace) if kind.resource.namespaced else ""
        return await self.client.patch(
            kind.resource,
            where,
            name_of(obj),
            obj,
            "apply",
            field_manager=FIELD_MANAGER,
            force=True,
            strict=True,  # as kubectl: a typing error must not pass for a setting
        )
