"""Implements ``kind load``: real images if the cluster can run them, otherwise built-in ones."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cli.images import is_built_in, load_archive
from podwire.cluster.state.home import image_directory
from podwire.cluster.state.stored import read_record
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.linux import root_ids
from podwire.emulator.host.oci.core.references import Reference, familiar
from podwire.emulator.host.oci.node_images import node_names
from podwire.emulator.host.oci.notices import warn

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence
    from pathlib import Path

KIND_IMAGES: Final = "images: {source: kind}\n"


class Destination(NamedTuple):
    """Where images are loaded.

    ``names`` are the nodes' record directories, or empty if the cluster uses the user's images.
    ``nodes`` describes them for messages; ``obstacle`` is why pods run only built-in images.
    """

    names: tuple[Path, ...] = ()
    nodes: str = "all nodes"
    obstacle: str = ""


def destination(cluster: Path, nodes: Sequence[str] = ()) -> Destination:
    """The destination for some nodes of a cluster, by default for all."""
    if obstacle := _obstacle(cluster):
        return Destination(obstacle=obstacle)
    record = read_record(cluster)
    if record is None or (spec := record.request.spec()).image_source != "kind":
        if nodes:  # the stored records of releases before 0.3.0 have no source of images
            warn(
                "--nodes: not emulated in a cluster of an earlier version: all nodes get the images"
            )
        return Destination()
    names = tuple(node_names(cluster, each) for each in nodes or [n.name for n in spec.nodes])
    return Destination(names, ", ".join(nodes)) if nodes else Destination(names)


def release_layers() -> None:
    """Free the disk space of images that only a deleted cluster had."""
    from podwire.emulator.host.oci.store import ImageStore, change

    with contextlib.suppress(OSError):  # the next change of the store tries again
        change(image_directory(), ImageStore.collect)


def can_be_real() -> bool:
    """True if this user's clusters may run real images; root's need unprivileged IDs for them."""
    return os.geteuid() != 0 or not root_ids.obstacle()


def load_images(to: Destination, names: Iterable[str]) -> Iterator[str]:
    """Load images of the local Docker or Podman for a cluster; yields what happened to each.

    Raises UsageError for one that its pods cannot have.
    """
    for name in names:
        if to.obstacle:
            yield from _use_built_in([name], to.obstacle)
        elif _load_from_engine(to, name):
            yield _loaded(to, name)
        elif is_built_in(name):
            yield from _use_built_in([name], "neither Docker nor Podman has it")
        else:
            raise UsageError(
                f'image: "{name}" not present locally: it is not built in, and neither Docker '
                "nor Podman has it; 'podwire images' lists the available images"
            )


def load_image_archive(to: Destination, path: Path) -> Iterator[str]:
    """Load the images of an archive for a cluster; yields a message for each."""
    if to.obstacle:
        yield from _use_built_in(_names_in(path), to.obstacle)
        return
    first = next(iter(to.names), None)
    references = [each.reference for each in load_archive(path, names=first)]
    _copy(references, first, to.names[1:])
    yield from (_loaded(to, familiar(each)) for each in references)


def _loaded(to: Destination, name: str) -> str:
    return f'Image: "{name}" is loaded for {to.nodes}.'


def _copy(references: Sequence[Reference], source: Path | None, nodes: Sequence[Path]) -> None:
    """Give nodes the images of another node, or of the user if ``source`` is None."""
    from podwire.emulator.host.oci.core.documents import ImageError
    from podwire.emulator.host.oci.store import change

    try:
        if nodes:
            change(image_directory(), lambda store: store.copy(references, nodes), source)
    except (ImageError, OSError) as error:
        raise UsageError(f"cannot load the images into the nodes: {error}") from None


def _use_built_in(names: Sequence[str], why: str) -> Iterator[str]:
    """Fall back to the built-in images of these names; raises UsageError if one has none."""
    if missing := [name for name in names if not is_built_in(name)]:
        raise UsageError(
            f"image: {', '.join(missing)!r} cannot be loaded: {why}.  Built-in images need no "
            "loading: 'podwire images' lists them"
        )
    for name in names:
        warn(f'pods run the built-in image "{name}", not yours: {why}')
        yield f'Image: "{name}" found to be already present on all nodes.'


def _obstacle(cluster: Path) -> str:
    """Explain why the pods of a cluster run built-in images only; empty if they do not."""
    if not can_be_real():
        return f"real images cannot run as an unprivileged user: {root_ids.obstacle()}"
    if (record := read_record(cluster)) is None or not record.request.spec().image_source:
        return "the cluster was started without 'images: {source: local}' in its file"
    return ""


def _load_from_engine(to: Destination, name: str) -> bool:
    """Load an image of Docker or Podman, or else one that ``podwire images`` lists."""
    from podwire.emulator.host.oci.core.documents import ImageError
    from podwire.emulator.host.oci.engines import load_from_engine
    from podwire.emulator.host.oci.store import ImageStore

    reference, first = Reference.parse(name), next(iter(to.names), None)
    try:
        is_loaded = load_from_engine(image_directory(), reference, first)
    except ImageError as error:
        raise UsageError(str(error)) from None
    if is_loaded:
        _copy([reference], first, to.names[1:])
    elif ImageStore(image_directory()).find(reference) is not None:
        _copy([reference], None, to.names)
    else:
        return False
    return True


def _names_in(path: Path) -> list[str]:
    from podwire.emulator.host.oci.core.documents import ImageError
    from podwire.emulator.host.oci.loading import names_in
    from podwire.emulator.host.oci.store import ImageStore

    try:
        names = names_in(ImageStore(image_directory()), path)
    except ImageError as error:
        raise UsageError(f"{path}: {error}") from None
    except OSError as error:
        raise UsageError(f"{path}: {error.strerror or error}") from None
    if not names:
        raise UsageError(f"{path}: the archive does not name its image")
    return names
