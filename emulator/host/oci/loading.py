"""Loads images from an archive into the store."""

from __future__ import annotations

import contextlib
import platform
import posixpath
import shutil
import tarfile
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.oci.core.archives import read_archive
from podwire.emulator.host.oci.core.documents import (
    ARCHITECTURES,
    MAX_DOCUMENT_BYTES,
    MAX_LAYERS,
    ImageError,
)
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.host.oci.notices import warn
from podwire.emulator.host.oci.unpacking import CHUNK_BYTES, ZSTD, damage_errors, decompressor

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path
    from typing import IO

    from podwire.emulator.host.oci.core.archives import ArchivedImage
    from podwire.emulator.host.oci.core.records import StoredImage
    from podwire.emulator.host.oci.store import ImageStore


def architecture() -> str:
    """The host's architecture, as images name it."""
    machine = platform.machine()
    return ARCHITECTURES.get(machine, machine)


class _Archive:
    """The files of an archive, compressed or not."""

    def __init__(self, archive: tarfile.TarFile) -> None:
        self._archive = archive
        self._members = {posixpath.normpath(each.name): each for each in archive}
        self.names = frozenset(self._members)

    def open(self, name: str) -> IO[bytes]:
        """A file; old versions of Docker have links in the places of equal layers."""
        for _ in range(MAX_LAYERS):
            member = self._members.get(posixpath.normpath(name))
            if member is None:
                break
            if not member.issym():
                if (found := self._archive.extractfile(member)) is not None:
                    return found
                break
            name = posixpath.join(posixpath.dirname(member.name), member.linkname)
        raise ImageError(f"the archive has no file {name}")

    def read(self, name: str) -> bytes:
        """A document."""
        data = self.open(name).read(MAX_DOCUMENT_BYTES + 1)
        if len(data) > MAX_DOCUMENT_BYTES:
            raise ImageError(f"{name} has more than {MAX_DOCUMENT_BYTES >> 20} MiB")
        return data


@contextlib.contextmanager
def _open(store: ImageStore, path: Path) -> Iterator[_Archive]:
    """Open an archive for random access: its layers may come before the file that lists them."""
    with contextlib.ExitStack() as stack:

        def copy(source: IO[bytes]) -> IO[bytes]:
            file = stack.enter_context(store.temporary_file())
            shutil.copyfileobj(source, file, CHUNK_BYTES)
            file.seek(0)
            return file

        try:
            file: IO[bytes] = stack.enter_context(open(path, "rb"))
            if not file.seekable():
                file = copy(file)
            start = file.read(len(ZSTD))
            file.seek(0)
            if (plain := decompressor(start, file)) is not file:
                file = copy(plain)
            yield _Archive(stack.enter_context(tarfile.open(fileobj=file)))
        except damage_errors() as error:
            # Several lines are about all the formats that were tried.
            why = "is not a tar file" if "\n" in str(error) else f"cannot be read: {error}"
            raise ImageError(f"the archive {why}") from None


def names_in(store: ImageStore, path: Path) -> list[str]:
    """List the names of the images in an archive without loading them; raises as ``load``."""
    with _open(store, path) as archive:
        images = read_archive(archive.names, archive.read, architecture()).images
    return [name for image in images for name in image.names]


def load(store: ImageStore, path: Path, name: str = "") -> list[StoredImage]:
    """Load the images of an archive, which may be a pipe; ``name`` replaces that of its only image.

    Raises ImageError if the archive is damaged or of no known kind, OSError if it cannot be read.
    """
    with _open(store, path) as archive:
        images, skipped = read_archive(archive.names, archive.read, architecture())
        if name and len(images) != 1:
            raise UsageError(f"{path} has {len(images)} images: they cannot all be named {name!r}")
        if name:
            images = [images[0]._replace(names=(name,))]
        if not any(each.names for each in images):
            raise UsageError("the archive does not name its image: pass the name after the file")
        skipped += [f"the image {each.digest}: it has no name" for each in images if not each.names]
        named = [(each, _references(each)) for each in images if each.names]
        for reason in skipped:
            warn(f"skipping {reason}")
        return [each for image, names in named for each in _load_one(store, archive, image, names)]


def _references(image: ArchivedImage) -> list[Reference]:
    parsed = map(Reference.parse, image.names)
    return [*dict.fromkeys(each._replace(digest="") if each.tag else each for each in parsed)]


def _load_one(
    store: ImageStore, archive: _Archive, image: ArchivedImage, references: list[Reference]
) -> list[StoredImage]:
    def open_layer(index: int) -> tuple[IO[bytes], str]:
        return archive.open(image.layers[index].path), image.layers[index].digest

    return store.add(references, image.digest, image.config, open_layer)
