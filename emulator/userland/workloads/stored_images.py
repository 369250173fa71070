"""Finds images for pods: those of the store first, then built-in ones."""

from __future__ import annotations

import asyncio
import json
import os
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.installation import IMPORT_ROOT, python_command
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.host.oci.engines import engines
from podwire.emulator.userland.workloads.image import Image, PulledImage
from podwire.emulator.userland.workloads.registry import (
    ImageNotFoundError,
    ImageRegistry,
    PullError,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.host.oci.core.records import StoredImage
    from podwire.emulator.host.oci.store import ImageStore


PROGRAM: Final = (
    "import sys; sys.path.append(sys.argv[1]); "
    "from podwire.emulator.host.oci.pulling import main; main(*sys.argv[2:])"
)


@dataclass(frozen=True, slots=True)
class RealImage(Image):
    """An image of the store; ``layers`` are their digests, the lowest first.

    For ``first_user`` see ``StoredImage``.
    """

    layers: tuple[str, ...] = ()
    first_user: int = 0
    stop_signal: str = ""


class RegistryWithStore(ImageRegistry):
    """The images that a node can run where real ones are allowed."""

    _real_remedy = "or use 'podwire images load'"

    def __init__(self, modules: Iterable[str], store: ImageStore, *, uses_registries: bool) -> None:
        """Images that are not built in come from the local Docker or Podman, or from registries."""
        super().__init__(modules)
        self._store = store
        self._uses_registries = uses_registries
        self.pulls = uses_registries or bool(engines())

    def resolve(self, name: str) -> PulledImage:
        """Return the image; raises UsageError for a malformed name, else ImageNotFoundError."""
        reference = Reference.parse(name)
        found = self._store.find(reference)
        if found is None:
            return super().resolve(name)
        return PulledImage(reference, found.digest, real_image(found))

    async def pull(self, name: str, logins: Sequence[str] = ()) -> PulledImage:
        """Return the image, the newest of a registry; raises the errors of ``resolve``."""
        reference = Reference.parse(name)
        if self.pulls and self._find(reference) is None:
            await self._pull(str(reference), logins)
        return self.resolve(name)

    async def _pull(self, name: str, logins: Sequence[str]) -> None:
        """Pull in a separate process, which exits with this task."""
        folder = self._store.folder
        sources = "registry" if self._uses_registries else "local"
        words = (IMPORT_ROOT, os.fspath(folder), name, os.fspath(folder.parent), sources)
        process = await asyncio.create_subprocess_exec(
            *python_command("-c", PROGRAM, *words),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            # Arguments could be read by every user of the machine.
            output, failure = await process.communicate(json.dumps([*logins]).encode())
        finally:
            if process.returncode is None:
                process.kill()
        if output:
            is_missing, text = json.loads(output)
            raise (ImageNotFoundError if is_missing else PullError)(text, self._remedy())
        if process.returncode:
            last = failure.decode(errors="replace").strip().rpartition("\n")[2]
            raise PullError(f'failed to pull and unpack image "{name}": {last}')

    def present(self, name: str, pulled: PulledImage | None) -> PulledImage | None:
        """Prefer the store's current image to ``pulled``: all nodes share it, and it can change."""
        try:
            reference = Reference.parse(name)
        except UsageError:
            return None
        if (found := self._store.find(reference)) is not None:
            return PulledImage(reference, found.digest, real_image(found))
        return None if pulled is None or isinstance(pulled.image, RealImage) else pulled


class KindRegistry(RegistryWithStore):
    """The images of a kind node: loaded ones are present, but only built-in ones can be pulled."""

    def __init__(self, modules: Iterable[str], store: ImageStore) -> None:
        super().__init__(modules, store, uses_registries=False)
        self.pulls = False  # kind's nodes cannot see the images of the host's Docker

    def _remedy(self) -> str:
        return "'podwire kind load' adds your own images to this cluster."

    def resolve(self, name: str) -> PulledImage:
        """Return the image that a pull gets; raises as ``ImageRegistry.resolve``."""
        try:
            return ImageRegistry.resolve(self, name)
        except ImageNotFoundError as error:
            if self._store.find(Reference.parse(name)) is None:
                raise
            raise ImageNotFoundError(
                f"{str(error).partition('; ')[0]}; the image is loaded on this node, but as on "
                "kind, imagePullPolicy Always (the default for the tag latest) pulls it from its "
                "registry: set imagePullPolicy to IfNotPresent or Never"
            ) from None


def real_image(stored: StoredImage) -> RealImage:
    """An image of the store as pods use it."""
    config = stored.config
    return RealImage(
        (stored.reference.repository,),
        stored.size,
        config.entrypoint,
        config.cmd,
        # The runtime replaces an empty HOME with that of the user in the image's /etc/passwd.
        {"HOME": "", **dict(config.env)},
        config.ports,
        config.user,
        config.working_dir,
        config.volumes,
        # overlayfs rejects a directory that is listed twice; only the upper one matters.
        layers=tuple(reversed(dict.fromkeys(reversed(config.layers)))),
        first_user=stored.first_user,
        stop_signal=config.stop_signal,
    )
