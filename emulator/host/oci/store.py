"""The images that were loaded or pulled, for all clusters of a user.

    names/NAME      an image's record, as JSON; ``/`` is written as ``%``
    layers/ID       an unpacked layer, which pods share; all files are this user's
    layers-N/ID     the same, with the image's own users; the first is N on the host
    new/            what is being unpacked
    lock            held while names and layers are added or removed

A node of a kind cluster has a separate directory in place of ``names``; see ``node_images``.

A running container holds a shared lock on its layers, so that they stay as long as it runs.  The
store removes only files whose names have the forms that it creates.
"""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import os
import re
import tempfile
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.files.removal import remove
from podwire.emulator.base.real_time import require_linux
from podwire.emulator.host.linux.root_ids import container_root
from podwire.emulator.host.linux.user_namespace import call_inside, has_other_users
from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.core.records import (
    Origin,
    StoredImage,
    chain_id,
    file_name,
    read_record,
    write_record,
)
from podwire.emulator.host.oci.core.references import full_name
from podwire.emulator.host.oci.node_images import all_node_records
from podwire.emulator.host.oci.unpacking import unpack

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence
    from pathlib import Path
    from typing import IO

    from podwire.emulator.host.oci.core.documents import Config
    from podwire.emulator.host.oci.core.references import Reference


# Characters of a layer's digest in its name: the options of a mount, with the names of up to 127
# layers, are at most one page, and 96 bits cannot be met on purpose.
ID_LENGTH: Final = 24
_LAYERS: Final = re.compile(r"layers(-\d+)?")
_LAYER: Final = re.compile(rf"[0-9a-f]{{{ID_LENGTH}}}")
_UNFINISHED: Final = re.compile(rf"[0-9a-f]{{16}}|{_LAYER.pattern}")


class _Record(NamedTuple):
    """A file of ``names``; ``data`` is None if it is unreadable, ``image`` if it is damaged."""

    path: Path
    data: bytes | None
    image: StoredImage | None

    @classmethod
    def read(cls, path: Path) -> _Record | None:
        try:
            if not path.is_file():
                return None
            data = path.read_bytes()
        except FileNotFoundError:  # another process has just removed it
            return None
        except OSError:
            return cls(path, None, None)
        return cls(path, data, read_record(data))

    def has_name(self, reference: Reference) -> bool:
        if self.image is not None:
            return file_name(self.image.reference) == file_name(reference)
        written = full_name(self.path.name.replace("%", "/"))
        return self.path.name == file_name(reference) or written == str(reference)


class ImageStore:
    """The store in one folder."""

    def __init__(
        self, folder: Path, first_user: int = 0, *, names: Path | None = None, id_offset: int = 0
    ) -> None:
        """``first_user`` is for images that are added, see ``StoredImage`` and ``change``.

        With ``names``, the store has only the images of the node that keeps its records there.
        For ``id_offset`` see ``unpack``.
        """
        self.folder = folder
        self.first_user = first_user
        self._id_offset = id_offset
        self.layers = self.layers_of(first_user)
        self._names = names or folder / "names"
        self._is_of_node = names is not None

    def layers_of(self, first_user: int) -> Path:
        """Return the directory with the layers of the images that have this ``first_user``."""
        return self.folder / (f"layers-{first_user}" if first_user else "layers")

    def find(self, reference: Reference) -> StoredImage | None:
        """Return the image of this name; with a digest the tag is ignored, as in containerd."""
        last = reference.repository.rpartition("/")[2]
        wanted = reference._replace(tag="") if reference.digest else reference
        records = self._records(lambda name: f"%{last}" in name or name == file_name(wanted))
        for image in _by_name(records).values():
            has_digest = wanted.digest == image.digest
            if image.reference == wanted or (
                has_digest and image.reference.repository == wanted.repository
            ):
                return image
        return None

    def images(self) -> list[StoredImage]:
        """All images by their names."""
        return [*_by_name(self._records()).values()]

    def damaged(self) -> list[Path]:
        """List the records that cannot be read; each costs only its own image."""
        return [each.path for each in self._records() if each.image is None]

    def add(
        self,
        references: Sequence[Reference],
        digest: str,
        config: Config,
        open_layer: Callable[[int], tuple[IO[bytes], str]],
    ) -> list[StoredImage]:
        """Add an image under some names, each with either a tag or a digest.

        ``open_layer(index)`` returns the archive of a layer that ``shared`` does not find, and the
        archive's digest, "" if it is not known.
        """
        with self.changing():
            known = self._unpacked()
            names: list[str] = []
            origins: list[Origin] = []
            for index in range(len(config.layers)):
                diff_ids = config.layers[: index + 1]
                origin = _match(known, diff_ids)
                if origin is None:
                    name, origin = self._unpack(diff_ids, names, *open_layer(index))
                    known[origin] = name
                names.append(known[origin])
                origins.append(origin)
            config = config._replace(layers=tuple(names))
            size = self.size(config.layers)
            images = [
                StoredImage(each, digest, size, config, self.first_user, tuple(origins))
                for each in references
            ]
            for image in images:
                self._write(image)
        return images

    def copy(self, references: Iterable[Reference], nodes: Iterable[Path]) -> None:
        """Give images to the nodes with these ``names``; raises ImageError if one is missing."""
        stores = [ImageStore(self.folder, names=each) for each in nodes]
        with self.changing():
            for reference in references:
                if (image := self.find(reference)) is None:
                    raise ImageError(f"{reference} was removed while it was being loaded")
                for store in stores:
                    store._write(image)

    def collect(self) -> None:
        """Remove the layers that no image needs, such as those of a deleted cluster."""
        with self.changing():
            pass

    def shared(self, diff_ids: Sequence[str]) -> dict[int, Path]:
        """Return the directories of an image's layers that are unpacked already, by their index."""
        known = self._unpacked()
        found = (_match(known, diff_ids[: index + 1]) for index in range(len(diff_ids)))
        return {index: self.layer(known[each]) for index, each in enumerate(found) if each}

    def remove(self, reference: Reference) -> bool:
        """Forget a name, and remove the layers that nothing needs any more; False without it.

        With a tag and a digest, the tag is removed only if it names the image with that digest.
        """
        if not self._names.is_dir():
            return False
        pinned = reference._replace(tag="") if reference.digest else reference
        with self.changing():  # its end removes the layers
            found = [
                each.path
                for each in self._records()
                if (each.has_name(reference) or each.has_name(pinned))
                and (
                    each.image is None
                    or reference.digest in ("", each.image.digest, each.image.reference.digest)
                )
            ]
            for path in found:
                path.unlink()
        return bool(found)

    def layer(self, diff_id: str, first_user: int | None = None) -> Path:
        """Return a layer's directory; ``first_user`` defaults to the store's."""
        layers = self.layers if first_user is None else self.layers_of(first_user)
        return layers / diff_id.removeprefix("sha256:")[:ID_LENGTH]

    def temporary_file(self) -> IO[bytes]:
        """A file that is gone when it is closed, or when this process is killed."""
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        return tempfile.TemporaryFile(dir=self.folder)

    @contextlib.contextmanager
    def changing(self) -> Iterator[None]:
        """Lock the store; at the end, remove the layers that no image needs."""
        for each in (self.folder, self.layers, self.folder / "new"):
            # No other user may use the files, whatever their own modes are.
            each.mkdir(mode=0o700, parents=True, exist_ok=True)
        if self._id_offset:
            os.chown(self.layers, self._id_offset, self._id_offset)
        with open(self.folder / "lock", "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            for each in (self.folder / "new").iterdir():  # of processes that were killed
                if _UNFINISHED.fullmatch(each.name):
                    _discard(each)
            self._keep_second_spellings()
            self._collect()
            try:
                yield
            finally:
                self._collect()

    def size(self, diff_ids: tuple[str, ...]) -> int:
        """The size of the files of some layers."""
        total = 0
        for each in set(diff_ids):
            for folder, _, names in os.walk(self.layer(each)):
                total += sum(os.lstat(os.path.join(folder, name)).st_size for name in names)
        return total

    def hold(self, layers: Iterable[Path]) -> list[int]:
        """Keep layers from being removed until the returned descriptors are closed."""
        held: list[int] = []
        try:
            for each in layers:
                held.append(os.open(each, os.O_RDONLY | os.O_CLOEXEC))
                fcntl.flock(held[-1], fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError as error:
            for descriptor in held:
                os.close(descriptor)
            raise ImageError(f"the image was removed: {error.strerror}") from None
        return held

    def _records(self, wanted: Callable[[str], bool] = bool) -> list[_Record]:
        paths = sorted(each for each in self._names.glob("*") if wanted(each.name))
        return [record for path in paths if (record := _Record.read(path)) is not None]

    def _all_records(self) -> list[_Record]:
        """The records that use the store's layers: the user's and those of all nodes."""
        paths = (*sorted(self.folder.glob("names/*")), *all_node_records(self.folder))
        return [record for path in paths if (record := _Record.read(path)) is not None]

    def _new(self) -> Path:
        return self.folder / "new" / os.urandom(8).hex()

    def _write(self, image: StoredImage) -> None:
        part, final = self._new(), self._names / file_name(image.reference)
        if self._is_of_node:
            self._names.parent.mkdir(exist_ok=True)
            part = self._names.with_name(f".{part.name}")  # a cluster may be on another disk
        self._names.mkdir(exist_ok=True)
        with part.open("xb") as file:
            file.write(write_record(image))
            file.flush()
            os.fsync(file.fileno())
        part.replace(final)
        for each in self._records():
            if each.path != final and each.has_name(image.reference):
                each.path.unlink()  # the same name, as a release before 0.3.0 stored it

    def _keep_second_spellings(self) -> None:
        """Store an image that has lost its name (see ``_by_name``) under its digest."""
        records = self._records()
        named = _by_name(records)
        for path, _, image in records:
            if named.get(path, image) != image:
                self._write(named[path])
                path.unlink()

    def _unpacked(self) -> dict[Origin, str]:
        return {
            origin: name
            for _, _, image in self._all_records()
            if image is not None and image.first_user == self.first_user
            for origin, name in zip(image.origins, image.config.layers, strict=False)
            if self.layer(name).is_dir()
        }

    def _unpack(
        self, diff_ids: Sequence[str], lower: Sequence[str], source: IO[bytes], digest: str
    ) -> tuple[str, Origin]:
        """Unpack the last of some layers; returns the name of its directory, and its origin."""
        name, part = diff_ids[-1], self._new()
        part.mkdir(mode=0o755)
        if self._id_offset:
            os.chown(part, self._id_offset, self._id_offset)
        try:
            below = [self.layer(each) for each in lower]
            depends = unpack(
                source,
                part,
                name,
                digest,
                lower=below,
                keeps_owners=self.first_user > 0,
                id_offset=self._id_offset,
            )
            # Another image, or a running container, may have the layer in another form.
            while os.path.lexists(self.layer(name)):
                name = chain_id((*diff_ids, name))
            part.rename(self.layer(name))
        except BaseException:
            remove(os.fspath(part))
            raise
        return name, Origin(diff_ids[-1], chain_id(diff_ids[:-1]) if depends else "")

    def _collect(self) -> None:
        """Remove the layers that no record names, not even a damaged one."""
        used: set[Path] = set()
        damaged = b""
        for _, data, image in self._all_records():
            if data is None:
                return
            if image is None:
                damaged += data
            else:
                used.update(self.layer(each, image.first_user) for each in image.config.layers)
        for layer in {*self.folder.glob("layers*/*")} - used:
            is_ours = _LAYERS.fullmatch(layer.parent.name) and _LAYER.fullmatch(layer.name)
            if not is_ours or not layer.is_dir() or layer.name.encode() in damaged:
                continue
            descriptor = os.open(layer, os.O_RDONLY | os.O_CLOEXEC)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                # Renamed first, so that no layer is ever there with files missing.
                _discard(layer.rename(self._new()))
            except BlockingIOError:
                continue  # a container runs; the next removal takes it
            finally:
                os.close(descriptor)


def _by_name(records: Sequence[_Record]) -> dict[Path, StoredImage]:
    """Return the images of some records, each under a different name.

    A release before 0.3.0 may have stored two images under two spellings of a name.  The one with
    the normalized spelling keeps the name; the other is known by its digest.
    """
    found: dict[Reference, tuple[Path, StoredImage]] = {}
    readable = [(path, image) for path, _, image in records if image is not None]
    readable.sort(key=lambda each: each[0].name != file_name(each[1].reference))
    for path, image in readable:
        name = image.reference
        if name in found and found[name][1].digest != image.digest:
            name = name._replace(tag="", digest=image.digest)
        found.setdefault(name, (path, dataclasses.replace(image, reference=name)))
    return dict(sorted(found.values(), key=lambda each: each[1].reference))


def _match(known: dict[Origin, str], diff_ids: Sequence[str]) -> Origin | None:
    """Find a form of the last layer that is valid on top of the others."""
    forms = (Origin(diff_ids[-1], base) for base in ("", chain_id(diff_ids[:-1])))
    return next((each for each in forms if each in known), None)


def _discard(path: Path) -> None:
    with contextlib.suppress(PermissionError):  # left to a process that has the owners mapped
        remove(os.fspath(path))


def change[T](folder: Path, work: Callable[[ImageStore], T], names: Path | None = None) -> T:
    """Call ``work`` with a store that keeps the owners of files, if the host has IDs for them."""
    require_linux("storing real images")
    if root := container_root():
        return work(ImageStore(folder, root + 1, names=names, id_offset=root))
    if not has_other_users():
        return work(ImageStore(folder, names=names))
    return call_inside(lambda first_user: work(ImageStore(folder, first_user, names=names)))
