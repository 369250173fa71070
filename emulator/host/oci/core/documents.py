"""The JSON documents of an image: index, manifest and configuration.

The OCI image format and Docker's schema 2 use the same field names
(github.com/opencontainers/image-spec, github.com/distribution/distribution).
"""

from __future__ import annotations

import hashlib
import json
import re
from typing import Any, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError

# Indexes and manifests; registries reject larger ones, and so does containerd.
MAX_DOCUMENT_BYTES: Final = 8 * 1024 * 1024
# As many as overlayfs mounts together, and as Docker allows.
MAX_LAYERS: Final = 127
INDEX_TYPES: Final = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
)
MANIFEST_TYPES: Final = (
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
# What ``uname -m`` prints → the architecture names of images.
ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64"}
_DIGEST: Final = re.compile(r"sha256:[0-9a-f]{64}")


class ImageError(PodwireError):
    """An image cannot be used; the text explains why."""


class PlatformError(ImageError):
    """An image is for another operating system or architecture."""


def digest_of(data: bytes) -> str:
    """The name that content has in an image."""
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def check_digest(found: str, wanted: str, what: str) -> None:
    """Raise ImageError if content does not match its digest."""
    if found != wanted:
        raise ImageError(f"{what} is damaged: its digest is {found}, expected {wanted}")


def read_document(data: bytes, what: str) -> dict[str, Any]:
    """The JSON object in ``data``."""
    try:
        found = json.loads(data)
    except ValueError as error:
        raise ImageError(f"{what} is not JSON: {error}") from None
    except RecursionError:
        raise ImageError(f"{what} is not valid image JSON: it is nested too deeply") from None
    if not isinstance(found, dict):
        raise ImageError(f"{what} is not an object")
    return found


def _texts(section: dict[str, Any], name: str, what: str) -> tuple[str, ...]:
    found = section.get(name) or []
    if not isinstance(found, list) or not all(isinstance(each, str) for each in found):
        raise ImageError(f"{what}: {name} is not a list of strings")
    return tuple(found)


def _text(section: dict[str, Any], name: str, what: str) -> str:
    found = section.get(name) or ""
    if not isinstance(found, str):
        raise ImageError(f"{what}: {name} is not a string")
    return found


def _section(section: dict[str, Any], name: str, what: str) -> dict[str, Any]:
    found = section.get(name) or {}
    if not isinstance(found, dict):
        raise ImageError(f"{what}: {name} is not an object")
    return found


class Blob(NamedTuple):
    """Content that a document refers to; ``size`` is None if it is not declared."""

    digest: str
    size: int | None = None

    @classmethod
    def parse(cls, descriptor: object, what: str) -> Blob:
        """Read a descriptor; only SHA-256 names content safely and is used in practice."""
        digest = descriptor.get("digest") if isinstance(descriptor, dict) else None
        if not isinstance(digest, str) or not _DIGEST.fullmatch(digest):
            raise ImageError(f"{what} has no SHA-256 digest: {digest!r}")
        size = descriptor.get("size") if isinstance(descriptor, dict) else None
        if size is not None and (not isinstance(size, int) or size < 0):
            raise ImageError(f"{what} has an invalid size: {size!r}")
        return cls(digest, size)


class Manifest(NamedTuple):
    """The parts of an image for one platform."""

    config: Blob
    layers: tuple[Blob, ...]

    @classmethod
    def parse(cls, document: dict[str, Any]) -> Manifest:
        """Read a manifest."""
        if "config" not in document:
            raise ImageError("the manifest uses Docker schema 1, which is not supported")
        layers = document.get("layers")
        if not isinstance(layers, list):
            raise ImageError("the manifest has no layers")
        return cls(
            Blob.parse(document["config"], "the manifest's config"),
            tuple(Blob.parse(each, "a layer of the manifest") for each in layers),
        )


def is_index(document: dict[str, Any]) -> bool:
    """Return whether a document is an index, which lists a manifest for each platform."""
    return "manifests" in document


def for_platform(descriptors: object, architecture: str) -> list[dict[str, Any]]:
    """Return the descriptors that may be for Linux on this architecture, the best first.

    Raises PlatformError if there is none.
    """
    listed = descriptors if isinstance(descriptors, list) else []
    ranked, others = [], set()
    for each in (each for each in listed if isinstance(each, dict)):
        platform = _section(each, "platform", "the index")
        system = platform.get("os") or "linux"
        machine = platform.get("architecture") or architecture
        if system == "linux" and ARCHITECTURES.get(str(machine), machine) == architecture:
            # Later variants need instructions that the CPU may lack.
            is_baseline = platform.get("variant") in (None, "", "v1", "v8")
            ranked.append(((not platform, not is_baseline), each))
        elif system != "unknown":  # attestations
            others.add(f"{system}/{machine}")
    if not ranked:
        has = f" (the image has {', '.join(sorted(others))})" if others else ""
        raise PlatformError(f"no match for platform in manifest: linux/{architecture}{has}")
    return [each for _, each in sorted(ranked, key=lambda pair: pair[0])]


def choose(index: dict[str, Any], architecture: str) -> Blob:
    """The manifest, or a further index, for Linux on this architecture."""
    best = for_platform(index.get("manifests"), architecture)[0]
    return Blob.parse(best, "a manifest of the index")


def _variables(entries: tuple[str, ...]) -> dict[str, str]:
    """Return the variables of ``Env``; as in containerd, an entry without ``=`` unsets one."""
    found: dict[str, str] = {}
    for name, equals, value in (each.partition("=") for each in entries):
        if name and equals:
            found[name] = value
        else:
            found.pop(name, None)
    return found


class Config(NamedTuple):
    """How the image's program runs, and the digests of its unpacked layers from the lowest up."""

    layers: tuple[str, ...]
    entrypoint: tuple[str, ...] = ()
    cmd: tuple[str, ...] = ()
    env: tuple[tuple[str, str], ...] = ()
    user: str = ""
    working_dir: str = "/"
    stop_signal: str = ""
    volumes: tuple[str, ...] = ()
    ports: tuple[str, ...] = ()

    @classmethod
    def parse(cls, document: dict[str, Any], architecture: str) -> Config:
        """Read a configuration; ImageError if it is for another platform than Linux here."""
        what = "the image's configuration"
        system = _text(document, "os", what) or "linux"
        machine = _text(document, "architecture", what) or architecture
        if (system, ARCHITECTURES.get(machine, machine)) != ("linux", architecture):
            raise PlatformError(
                f"the image is for {system}/{machine}, not for linux/{architecture}"
            )
        section = _section(document, "config", what)
        layers = _texts(_section(document, "rootfs", what), "diff_ids", what)
        if len(layers) > MAX_LAYERS:
            raise ImageError(
                f"the image has {len(layers)} layers, at most {MAX_LAYERS} are supported"
            )
        for each in layers:
            Blob.parse({"digest": each}, f"{what}: a layer")
        return cls(
            layers,
            _texts(section, "Entrypoint", what),
            _texts(section, "Cmd", what),
            tuple(_variables(_texts(section, "Env", what)).items()),
            _text(section, "User", what),
            _text(section, "WorkingDir", what) or "/",
            _text(section, "StopSignal", what),
            tuple(sorted(_section(section, "Volumes", what))),
            tuple(sorted(_section(section, "ExposedPorts", what))),
        )
