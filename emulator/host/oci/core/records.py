"""What the store records about an image, and which unpacked layers an image can share (pure)."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.host.oci.core.documents import Blob, Config, ImageError, digest_of
from podwire.emulator.host.oci.core.references import DEFAULT_REGISTRY, Reference, full_repository

if TYPE_CHECKING:
    from collections.abc import Sequence

# Linux's limit on the name of a file.
MAX_FILE_NAME: Final = 255
# Releases before 0.3.0 stored a host with capital letters and no dot as a user of Docker Hub.
_MISREAD_HOST: Final = re.compile(rf"^{re.escape(DEFAULT_REGISTRY)}/(?=[^/]*[A-Z][^/]*/)")


class Origin(NamedTuple):
    """What a layer's directory was unpacked from.

    ``base`` identifies the layers below if the result depends on them, as when a directory inherits
    its mode; otherwise it is empty, and any image with this layer can share the directory.
    """

    diff_id: str
    base: str


@dataclass(frozen=True, slots=True)
class StoredImage:
    """One image by one of its names; ``size`` is that of all files.

    ``first_user`` is the host's UID for the image's UID 1, or 0 if this user owns all files.
    ``config.layers`` name the layers' directories, and ``origins`` describe them.  Images stored
    before 0.3.0 have no origins: they keep their directories, but new images do not share them.
    """

    reference: Reference
    digest: str
    size: int
    config: Config
    first_user: int = 0
    origins: tuple[Origin, ...] = ()


def chain_id(diff_ids: Sequence[str]) -> str:
    """Identify a stack of layers."""
    return digest_of(" ".join(("chain", *diff_ids)).encode())


def file_name(reference: Reference) -> str:
    """Return the name of an image's record; without a tag the digest is part of it."""
    name = str(reference._replace(digest="") if reference.tag else reference).replace("/", "%")
    if len(name.encode()) <= MAX_FILE_NAME:
        return name
    return digest_of(name.encode())


def write_record(image: StoredImage) -> bytes:
    """Serialize an image's record."""
    document = {
        "reference": image.reference,
        "digest": image.digest,
        "size": image.size,
        "config": image.config._asdict(),
        "first_user": image.first_user,
        "origins": image.origins,
    }
    return json.dumps(document).encode()


def read_record(data: bytes) -> StoredImage | None:
    """Parse a record that any release has stored; returns None if it is damaged."""
    try:
        document = json.loads(data)
        fields: dict[str, Any] = {
            name: tuple(value) if isinstance(value, list) else value
            for name, value in document["config"].items()
        }
        fields["env"] = tuple((name, value) for name, value in fields["env"])
        config = Config(**fields)
        for each in config.layers:
            Blob.parse({"digest": each}, "a layer")
        repository, tag, digest = document["reference"]
        # Releases before 0.3.0 stored names as spelled, and some with neither tag nor digest.
        repository = full_repository(_MISREAD_HOST.sub("", repository))
        return StoredImage(
            Reference(repository, tag, "" if tag else digest or document["digest"]),
            document["digest"],
            int(document["size"]),
            config,
            int(document.get("first_user", 0)),
            tuple(Origin(*each) for each in document.get("origins", ())),
        )
    except ValueError, KeyError, TypeError, AttributeError, RecursionError, ImageError:
        return None
