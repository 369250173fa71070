"""Unpacks a layer into a directory that overlayfs can mount.

Without privileges one user owns all files, regardless of the archive.  Extended attributes are
skipped: they either grant capabilities, which no program gets here, or control overlayfs.
"""

from __future__ import annotations

import contextlib
import errno
import gzip
import hashlib
import io
import os
import shutil
import stat
import tarfile
import zlib
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from podwire.emulator.base.files.removal import remove
from podwire.emulator.host.linux.root_ids import ID_COUNT
from podwire.emulator.host.oci.core.documents import ImageError, check_digest
from podwire.emulator.host.oci.core.layers import LayerTree, What

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path
    from types import ModuleType
    from typing import IO

    from podwire.emulator.host.oci.core.layers import Step

# An archive of some KiB can unpack to any size: the largest images have layers of 20 GB.
MAX_LAYER_BYTES: Final = 64 * 1024**3
# A layer with all of TeX Live has 250,000.
MAX_ENTRIES: Final = 2_000_000
# Bytes that are copied per read.
CHUNK_BYTES: Final = 1 << 20
# tarfile copies its whole buffer for each header.
TAR_BUFFER: Final = 1 << 16
GZIP: Final = b"\x1f\x8b"
ZSTD: Final = b"\x28\xb5\x2f\xfd"
# What may stay of a mode.  Setuid programs would run as the user who has unpacked them.
MODES: Final = 0o1777
OPAQUE_ATTRIBUTE: Final = "user.overlay.opaque"


class Hashed(io.RawIOBase):
    """Passes a stream on and computes the digest of what was read."""

    def __init__(self, source: IO[bytes]) -> None:
        self._source = source
        self._digest = hashlib.sha256()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: object) -> int:
        view = memoryview(buffer)  # type: ignore[arg-type]
        data = self._source.read(len(view))
        view[: len(data)] = data
        self._digest.update(data)
        return len(data)

    @property
    def digest(self) -> str:
        """That of all so far."""
        return f"sha256:{self._digest.hexdigest()}"

    def drain(self) -> str:
        """Read the rest, and return the digest of the whole."""
        while self.read(CHUNK_BYTES):
            pass
        return self.digest


def decompressed(source: IO[bytes]) -> IO[bytes]:
    """The archive in a stream, detected by its first bytes: media types are not always right."""
    buffered = io.BufferedReader(cast("io.RawIOBase", source), CHUNK_BYTES)
    return decompressor(buffered.peek(len(ZSTD)), buffered)


def decompressor(start: bytes, source: IO[bytes]) -> IO[bytes]:
    """Wrap a stream that begins with ``start``; it is returned as it is if not compressed."""
    if start.startswith(GZIP):
        return cast("IO[bytes]", gzip.GzipFile(fileobj=source, mode="rb"))
    if not start.startswith(ZSTD):
        return source
    if (zstd := _zstd()) is None:
        raise ImageError(
            "it is compressed with zstd, but this Python was built without compression.zstd; "
            "use a build that has it, or compress the image with gzip"
        )
    return cast("IO[bytes]", zstd.ZstdFile(source))


def damage_errors() -> tuple[type[Exception], ...]:
    """Return what reading a damaged archive raises."""
    errors = (tarfile.TarError, EOFError, zlib.error, gzip.BadGzipFile)
    return errors if (zstd := _zstd()) is None else (*errors, zstd.ZstdError)


def _zstd() -> ModuleType | None:
    try:
        from compression import zstd
    except ImportError:  # built without libzstd
        return None
    return zstd


class _Attributes(NamedTuple):
    mode: int
    uid: int
    gid: int
    mtime: float

    @classmethod
    def of(cls, member: tarfile.TarInfo) -> _Attributes:
        return cls(member.mode, member.uid, member.gid, member.mtime)


# Of a directory that neither the archive nor a lower layer lists, whatever the umask is.
UNLISTED: Final = _Attributes(0o755, 0, 0, 0)


class _LowerLayers:
    """The directories of the layers below, merged as by overlayfs; no link is followed."""

    def __init__(self, layers: Sequence[Path], id_offset: int) -> None:
        self._id_offset = id_offset
        self.was_read = False
        self._merged = {"": [os.fspath(each) for each in reversed(layers)]}

    def names(self) -> set[str]:
        """List the root."""
        self.was_read = True
        return {name for layer in self._merged[""] for name in os.listdir(layer)}

    def attributes(self, path: str) -> _Attributes:
        """Return what a directory inherits if the archive does not list it."""
        self.was_read = True
        folders = self._folders(path)
        if not folders:
            return UNLISTED
        found = os.lstat(folders[0])
        uid, gid = (each - self._id_offset for each in (found.st_uid, found.st_gid))
        return _Attributes(found.st_mode, uid, gid, found.st_mtime)

    def _folders(self, path: str) -> list[str]:
        if path not in self._merged:
            parent, _, name = path.rpartition("/")
            found = []
            for each in (os.path.join(folder, name) for folder in self._folders(parent)):
                try:
                    if not stat.S_ISDIR(os.lstat(each).st_mode):
                        break
                except FileNotFoundError:
                    continue
                found.append(each)
                with contextlib.suppress(OSError):
                    os.getxattr(each, OPAQUE_ATTRIBUTE)
                    break
            self._merged[path] = found
        return self._merged[path]


def unpack(
    source: IO[bytes],
    folder: Path,
    diff_id: str,
    digest: str = "",
    *,
    lower: Sequence[Path] = (),
    keeps_owners: bool = False,
    id_offset: int = 0,
) -> bool:
    """Unpack an archive, compressed or not, into an empty directory.

    ``diff_id`` is the digest of the archive itself, ``digest`` that of ``source``, "" if it is not
    known.  Raises ImageError if they differ, or if an entry would leave the directory.  With
    ``keeps_owners`` the caller must be root of a user namespace, or root of the host with an
    ``id_offset``, which is added to all user and group IDs.

    ``lower`` are the layers below, the lowest first.  Returns whether the result depends on them.
    """
    packed = Hashed(source)
    plain = Hashed(decompressed(cast("IO[bytes]", packed)))
    below = _LowerLayers(lower, id_offset)
    try:
        stream = cast("IO[bytes]", plain)
        with tarfile.open(fileobj=stream, mode="r|", bufsize=TAR_BUFFER) as archive:
            _Extraction(archive, os.fspath(folder), id_offset, keeps_owners=keeps_owners).run(below)
        check_digest(plain.drain(), diff_id, "a layer")
    except damage_errors() as error:
        raise ImageError(f"a layer cannot be unpacked: {error}") from None
    if digest:
        check_digest(packed.drain(), digest, "a layer")
    return below.was_read


@contextlib.contextmanager
def _reporting(name: str) -> Iterator[None]:
    try:
        yield
    except (OSError, OverflowError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        raise ImageError(f"a layer cannot be unpacked: {name!r}: {why}") from None


class _Extraction:
    """Writes the entries of one archive."""

    def __init__(
        self, archive: tarfile.TarFile, top: str, id_offset: int, *, keeps_owners: bool
    ) -> None:
        self._id_offset = id_offset
        self._archive = archive
        self._top = top
        self._keeps_owners = keeps_owners

    def run(self, lower: _LowerLayers) -> None:
        tree, size = LayerTree(), 0
        for number, member in enumerate(self._archive):
            size += member.size
            if size > MAX_LAYER_BYTES or number >= MAX_ENTRIES:
                raise ImageError(
                    f"a layer is too large: the limit is {MAX_ENTRIES} entries and "
                    f"{MAX_LAYER_BYTES >> 30} GiB"
                )
            with _reporting(member.name):
                for step in tree.place(member):
                    self._apply(step, member)
        for step in tree.whiteouts(lower.names):
            with _reporting(step.path):
                self._apply(step, None)
        # Last, because every new file changes the time of its directory.
        for path, listed in tree.folders():
            with _reporting(path):
                found = lower.attributes(path) if listed is None else _Attributes.of(listed)
                where = os.path.join(self._top, path)
                self._set(where, found._replace(mode=found.mode | stat.S_IRWXU))

    def _apply(self, step: Step, member: tarfile.TarInfo | None) -> None:
        where = os.path.join(self._top, step.path)
        match step.what:
            case What.REMOVE:
                remove(where)
            case What.FOLDER:
                os.mkdir(where, stat.S_IRWXU)
            case What.GONE:
                os.mknod(where, stat.S_IFCHR, 0)
                self._own(where, 0, 0)
            case What.OPAQUE:
                os.setxattr(where, OPAQUE_ATTRIBUTE, b"y")
            case What.HARD_LINK:
                os.link(os.path.join(self._top, step.target), where, follow_symlinks=False)
            case _:
                assert member is not None, "only entries have content"
                self._create(where, member)

    def _create(self, where: str, member: tarfile.TarInfo) -> None:
        if member.issym():
            os.symlink(member.linkname, where)
            self._own(where, member.uid, member.gid)
            return
        if member.isfifo():
            os.mkfifo(where)
        else:
            source = self._archive.extractfile(member)
            assert source is not None, "a regular file has content"
            with open(where, "xb") as file:
                shutil.copyfileobj(source, file, CHUNK_BYTES)
        self._set(where, _Attributes.of(member))

    def _set(self, where: str, attributes: _Attributes) -> None:
        self._own(where, attributes.uid, attributes.gid)
        os.chmod(where, attributes.mode & MODES)
        os.utime(where, (attributes.mtime, attributes.mtime))

    def _own(self, where: str, user: int, group: int) -> None:
        """Give a file of root to its user, unless the namespace has no user of that number."""
        if self._id_offset:
            uid, gid = (each if 0 <= each < ID_COUNT else 0 for each in (user, group))
            os.lchown(where, self._id_offset + uid, self._id_offset + gid)
            return
        for uid, gid in ((user, -1), (-1, group)):
            if not self._keeps_owners or not max(uid, gid):
                continue
            try:
                os.lchown(where, uid, gid)
            except OSError as error:
                if error.errno != errno.EINVAL:
                    raise
