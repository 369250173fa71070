"""Pulls images from registries into the store."""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.oci.client import NotFoundError, Repository
from podwire.emulator.host.oci.core.documents import (
    MAX_DOCUMENT_BYTES,
    Blob,
    Config,
    ImageError,
    Manifest,
    choose,
    digest_of,
    is_index,
    read_document,
)
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.host.oci.engines import load_from_engine
from podwire.emulator.host.oci.loading import architecture
from podwire.emulator.host.oci.registry_config import Credentials, read_endpoints
from podwire.emulator.host.oci.store import change
from podwire.emulator.host.oci.unpacking import MAX_LAYER_BYTES

if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import IO

    from podwire.emulator.host.oci.core.records import StoredImage
    from podwire.emulator.host.oci.store import ImageStore

__all__ = ["NotFoundError", "main", "pull", "pull_into"]

# Concurrent downloads, as in containerd.
CONCURRENT_LAYERS: Final = 3
# An index may list indexes, but not without end.
MAX_DEPTH: Final = 4


async def pull(
    store: ImageStore, reference: Reference, home: Path, logins: Sequence[str] = ()
) -> StoredImage:
    """Bring an image into the store.

    ``home`` has ``certs.d`` for mirrors and certificate authorities; ``logins`` are the contents of
    pull secrets, which are tried before the user's own.  Raises ImageError in containerd's words;
    NotFoundError if no server has the image.
    """
    host = reference.repository.partition("/")[0]
    credentials = Credentials(reference.repository, logins)
    repository = Repository(reference.repository, read_endpoints(home, host), credentials)
    try:
        return await _pull(store, reference, repository)
    except (ImageError, OSError) as error:
        kind = NotFoundError if isinstance(error, NotFoundError) else ImageError
        text = "; ".join((str(error) or type(error).__name__, *credentials.problems))
        raise kind(
            f'failed to pull and unpack image "{reference}": failed to resolve reference '
            f'"{reference}": {reference}: {text}'
        ) from None
    finally:
        await repository.close()


async def _document(repository: Repository, path: str, blob: Blob) -> bytes:
    found = io.BytesIO()
    await repository.fetch(path, blob, found, MAX_DOCUMENT_BYTES)
    return found.getvalue()


async def _resolve(reference: Reference, repository: Repository) -> tuple[str, Manifest]:
    """Return the digest that the name represents, and the manifest for this platform."""
    top, blob = "", Blob(reference.digest)
    for _ in range(MAX_DEPTH):
        data = await _document(repository, f"manifests/{blob.digest or reference.tag}", blob)
        top = top or digest_of(data)
        document = read_document(data, "the manifest")
        if not is_index(document):
            return top, Manifest.parse(document)
        blob = choose(document, architecture())
    raise ImageError("its indexes reference no manifest")


async def _pull(store: ImageStore, reference: Reference, repository: Repository) -> StoredImage:
    digest, manifest = await _resolve(reference, repository)
    raw = await _document(repository, f"blobs/{manifest.config.digest}", manifest.config)
    config = Config.parse(read_document(raw, "the configuration"), architecture())
    if len(config.layers) != len(manifest.layers):
        raise ImageError("the manifest and the configuration have different numbers of layers")
    with contextlib.ExitStack() as stack:
        shared = store.shared(config.layers)
        needed = {blob: None for index, blob in enumerate(manifest.layers) if index not in shared}
        files = {blob: stack.enter_context(store.temporary_file()) for blob in needed}
        await _download(repository, files)

        def open_layer(index: int) -> tuple[IO[bytes], str]:
            blob = manifest.layers[index]
            if blob not in files:
                raise ImageError(
                    "an image with the same layers was removed during the pull; pull again"
                )
            files[blob].seek(0)
            return files[blob], blob.digest

        # With a digest the tag was not resolved: it may belong to another image.
        name = reference._replace(tag="") if reference.digest else reference
        return (await asyncio.to_thread(store.add, [name], digest, config, open_layer))[0]


async def _download(repository: Repository, files: dict[Blob, IO[bytes]]) -> None:
    slots = asyncio.Semaphore(CONCURRENT_LAYERS)

    async def download(blob: Blob) -> None:
        async with slots:
            await repository.fetch(f"blobs/{blob.digest}", blob, files[blob], MAX_LAYER_BYTES)

    tasks = [asyncio.ensure_future(download(blob)) for blob in files]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def pull_into(
    folder: Path, reference: Reference, home: Path, logins: Sequence[str] = ()
) -> StoredImage:
    """Pull into the store in a folder, with the image's users where the host grants them."""
    return change(folder, lambda store: asyncio.run(pull(store, reference, home, logins)))


def main(folder: str, name: str, home: str, sources: str) -> None:
    """Pull in a separate process, so that the node is not blocked.

    ``sources`` are ``registry``, which includes the engines of the host, or ``local``.

    Reads a JSON list of logins.  Prints nothing, or the error as JSON: whether the image is not
    there, and the text.
    """
    logins = json.load(sys.stdin)
    reference = Reference.parse(name)
    try:
        if not load_from_engine(Path(folder), reference) and sources == "registry":
            pull_into(Path(folder), reference, Path(home), logins)
    except ImageError as error:
        print(json.dumps([isinstance(error, NotFoundError), str(error)]))
