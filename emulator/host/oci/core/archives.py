"""Lists the images in a ``docker save`` or ``podman save`` archive, or in an OCI layout."""

from __future__ import annotations

import functools
import posixpath
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.host.oci.core.documents import (
    Blob,
    Config,
    ImageError,
    Manifest,
    PlatformError,
    check_digest,
    digest_of,
    for_platform,
    is_index,
    read_document,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    # The content of a file of the archive.
    Read = Callable[[str], bytes]
    # Reads one image; raises PlatformError if it is for another platform.
    Source = Callable[[], "ArchivedImage"]

DOCKER: Final = "manifest.json"
LAYOUT: Final = "index.json"
# Both name an image: containerd's annotation has the full name, OCI's often only a tag, which is
# no name.
FULL_NAME: Final = "io.containerd.image.name"
NAME: Final = "org.opencontainers.image.ref.name"
# An index may list indexes, but not without end.
MAX_DEPTH: Final = 4
# Documents that are read to find one image; images have a dozen platforms.
MAX_DOCUMENTS: Final = 1000


class ArchivedLayer(NamedTuple):
    """A layer's file in the archive; its digest is "" where the archive does not give it."""

    path: str
    digest: str


class ArchivedImage(NamedTuple):
    """``digest`` is that of the image's configuration."""

    names: tuple[str, ...]
    digest: str
    config: Config
    layers: tuple[ArchivedLayer, ...]


class Contents(NamedTuple):
    """The images for this platform, and why the others are skipped."""

    images: list[ArchivedImage]
    skipped: list[str]


def read_archive(files: frozenset[str], read: Read, architecture: str) -> Contents:
    """Find the images in an archive with these files; raises ImageError if it has none."""
    if DOCKER not in files and LAYOUT not in files:
        raise ImageError(
            "not an image archive: it has neither manifest.json (written by 'docker save') nor "
            "index.json (OCI layout)"
        )
    found = Contents([], [])
    if DOCKER in files:
        found = _collect(_docker(read, architecture))
    # Docker writes both, and only the layout has all platforms.
    if LAYOUT in files and not found.images:
        found = _collect(_layout(read, architecture))
    if not found.images:
        raise ImageError("; ".join(found.skipped) or "it contains no image")
    return found


def _collect(sources: Mapping[tuple[str, ...], list[Source]]) -> Contents:
    """Take the first image for this platform under each name, and all such that have no name."""
    images: dict[str, ArchivedImage] = {}
    skipped = []
    for names, alternatives in sources.items():
        found, reasons = [], []
        for source in alternatives:
            try:
                found.append(source())
            except PlatformError as error:
                reasons.append(str(error))
            if found and names:
                break
        for image in found:
            before = images[image.digest].names if image.digest in images else ()
            images[image.digest] = image._replace(names=tuple(dict.fromkeys((*before, *names))))
        if not found:
            skipped.append(f"{', '.join(names) or 'an unnamed image'}: {reasons[0]}")
    return Contents([*images.values()], skipped)


def _image(raw: bytes, layers: tuple[ArchivedLayer, ...], architecture: str) -> ArchivedImage:
    config = Config.parse(read_document(raw, "the configuration"), architecture)
    if len(config.layers) != len(layers):
        raise ImageError(
            f"the image has {len(layers)} layers, but its configuration lists {len(config.layers)}"
        )
    return ArchivedImage((), digest_of(raw), config, layers)


def _docker(read: Read, architecture: str) -> dict[tuple[str, ...], list[Source]]:
    # The document is a list, which read_document rejects.
    listed = read_document(b'{"images": ' + read(DOCKER) + b"}", DOCKER)["images"]
    found: dict[tuple[str, ...], list[Source]] = {}
    for each in listed if isinstance(listed, list) else ():
        try:
            config, layers, names = each["Config"], each["Layers"], each.get("RepoTags") or []
            texts = [config, *layers, *names]
        except TypeError, KeyError, AttributeError:
            texts = [None]
        if not all(isinstance(text, str) for text in texts) or not isinstance(names, list):
            raise ImageError(f"{DOCKER}: an image needs Config and Layers")
        inside = tuple(ArchivedLayer(posixpath.normpath(path), "") for path in layers)
        source = functools.partial(_image, read(config), inside, architecture)
        found.setdefault(tuple(names), []).append(source)
    return found


def _layout(read: Read, architecture: str) -> dict[tuple[str, ...], list[Source]]:
    listed = read_document(read(LAYOUT), LAYOUT).get("manifests")
    if not isinstance(listed, list):
        raise ImageError(f"{LAYOUT} has no manifests")
    # The platforms of an image may be listed here side by side, under one name or one tag.
    groups: dict[tuple[tuple[str, ...], str], list[dict[str, Any]]] = {}
    for each in listed:
        digest = Blob.parse(each, f"a manifest of {LAYOUT}").digest
        notes, names = each.get("annotations"), _names(each)
        tag = str(notes.get(NAME, "")) if isinstance(notes, dict) else ""
        group = "" if names else tag or ("" if each.get("platform") else digest)
        groups.setdefault((names, group), []).append(each)
    found: dict[tuple[str, ...], list[Source]] = {}
    for (names, _), descriptors in groups.items():
        found.setdefault(names, []).append(
            functools.partial(_search, read, descriptors, architecture)
        )
    return found


def _search(read: Read, descriptors: object, architecture: str) -> ArchivedImage:
    """Find the image for this platform; the blobs of other platforms may be missing."""
    waiting = [(1, each) for each in for_platform(descriptors, architecture)]
    failure: ImageError = ImageError("its indexes reference no manifest")
    for _ in range(MAX_DOCUMENTS):
        if not waiting:
            break
        depth, descriptor = waiting.pop(0)
        blob = Blob.parse(descriptor, "a manifest of the index")
        document = read_document(_checked(read, blob), blob.digest)
        try:
            if not is_index(document):
                return _from_manifest(read, document, architecture)
            if depth < MAX_DEPTH:
                inner = for_platform(document["manifests"], architecture)
                waiting[:0] = [(depth + 1, each) for each in inner]
        except PlatformError as error:
            failure = error
    raise failure


def _from_manifest(read: Read, document: dict[str, Any], architecture: str) -> ArchivedImage:
    manifest = Manifest.parse(document)
    if document.get("artifactType"):
        raise PlatformError(f"it is an artifact of type {document['artifactType']}, not an image")
    layers = tuple(ArchivedLayer(blob_path(each), each.digest) for each in manifest.layers)
    return _image(_checked(read, manifest.config), layers, architecture)


def _names(descriptor: dict[str, Any]) -> tuple[str, ...]:
    notes = descriptor.get("annotations")
    names = [notes.get(key) for key in (FULL_NAME, NAME)] if isinstance(notes, dict) else []
    qualified = [name for name in names if isinstance(name, str) and (":" in name or "/" in name)]
    return tuple(qualified[:1])


def blob_path(blob: Blob) -> str:
    """Where an OCI layout has content."""
    return f"blobs/{blob.digest.replace(':', '/')}"


def _checked(read: Read, blob: Blob) -> bytes:
    data = read(blob_path(blob))
    check_digest(digest_of(data), blob.digest, blob_path(blob))
    return data
