"""podwire images: list and describe the images that pods can run; load and remove real ones."""

from __future__ import annotations

import functools
import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cli.suggestions import closest
from podwire.cluster.state.home import image_directory
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.oci.core.references import Reference, familiar
from podwire.emulator.host.oci.notices import warn
from podwire.emulator.userland.images.table import default_registry, print_all
from podwire.emulator.userland.workloads.registry import ImageNotFoundError

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterable, Sequence

    from podwire.emulator.host.oci.core.records import StoredImage
    from podwire.emulator.host.oci.store import ImageStore
    from podwire.emulator.userland.workloads.image import Image
    from podwire.emulator.userland.workloads.registry import ImageRegistry

REPLACES: Final = (
    "replaces the built-in image in clusters that enable real images (images.source); other "
    "clusters run the built-in one"
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "image",
        metavar="IMAGE",
        nargs="*",
        help="show the names, tags and ports of these images (default: list all images). 'load "
        "FILE [NAME]' adds the images of a 'docker save' archive or an OCI layout ('-' reads "
        "standard input), 'pull IMAGE…' pulls images from their registries, and 'rm IMAGE…' "
        "removes loaded or pulled images",
    )


def run(args: argparse.Namespace) -> int:
    """Print all images, or everything about some; 1 if one of a package cannot be used."""
    words: list[str] = args.image
    if not words:
        return print_all(_loaded())
    if (action := ACTIONS.get(words[0])) is not None:
        return action(words[1:])
    registry = default_registry()
    found = []
    for name in words:
        reference = Reference.parse(name)
        if (stored := _store().find(reference)) is not None:
            found.append(_stored_details(stored))
            continue
        try:
            found.append(details(registry.resolve(name).image))
        except ImageNotFoundError as error:
            _warn_of_damage()
            # A wrong tag, or an image of a package that cannot be used, has its reason.
            is_known = any(reference.repository in each.repositories for each in _all(registry))
            raise UsageError(str(error) if is_known else _unknown(name)) from None
    print("\n\n".join(found))
    return 0


def is_built_in(name: str) -> bool:
    """Return whether pods can run an image of this name without the store."""
    try:
        default_registry().resolve(name)
    except ImageNotFoundError:
        return False
    return True


def _warn_of_damage() -> None:
    for path in _store().damaged():
        warn(f"{path} is damaged or unreadable: load or pull its image again, or delete the file")


def _report(action: str, image: StoredImage) -> None:
    name = familiar(image.reference)
    if is_built_in(name):
        print(f"{name}: {REPLACES}", file=sys.stderr, flush=True)
    print(f"{action} image: {name}", flush=True)


def _all(registry: ImageRegistry) -> Iterable[Image]:
    return (*registry.builtin(), *registry.installed().images)


def _unknown(name: str) -> str:
    """What to do about a name that is neither an image nor an action."""
    close = closest(name, ACTIONS)
    hint = f"; did you mean 'podwire images {close}'?" if close else ""
    return f"unknown image {name!r}: 'podwire images' lists all images{hint}"


def _store() -> ImageStore:
    from podwire.emulator.host.oci.store import ImageStore

    return ImageStore(image_directory())


def _loaded() -> list[tuple[str, str]]:
    """Names and descriptions of the real images."""
    if not image_directory().exists():
        return []
    _warn_of_damage()
    return [
        (familiar(each.reference), f"a real image, {_size(each)}: {_command(each)}")
        for each in _store().images()
    ]


def _command(image: StoredImage) -> str:
    return " ".join((*image.config.entrypoint, *image.config.cmd)) or "no command"


def _size(image: StoredImage) -> str:
    return f"{image.size / 1e6:.1f} MB"


def _load(words: Sequence[str]) -> int:
    if not 1 <= len(words) <= 2:
        raise UsageError("usage: podwire images load FILE [NAME]")
    if words[0] == "-":
        # Layers precede the manifest that names them, so the archive cannot be streamed.
        with _store().temporary_file() as archive:
            shutil.copyfileobj(sys.stdin.buffer, archive)
            archive.flush()
            found = load_archive(Path(f"/dev/fd/{archive.fileno()}"), *words[1:], called="-")
    else:
        found = load_archive(Path(words[0]), *words[1:])
    for each in found:
        _report("Loaded", each)
    return 0


def load_archive(
    path: Path, name: str = "", *, called: str = "", names: Path | None = None
) -> list[StoredImage]:
    """Load the images of an archive into the user's store; ``name`` is for one that has none.

    Raises UsageError; ``called`` replaces the path in its text.  For ``names`` see ``ImageStore``.
    """
    from podwire.emulator.host.oci.core.documents import ImageError
    from podwire.emulator.host.oci.loading import load
    from podwire.emulator.host.oci.store import change

    called = called or str(path)
    try:
        return change(image_directory(), lambda store: load(store, path, name), names)
    except ImageError as error:
        raise UsageError(f"{called}: {error}") from None
    except OSError as error:
        raise UsageError(f"{error.filename or called}: {error.strerror or error}") from None


def _pull(words: Sequence[str]) -> int:
    from podwire.emulator.host.oci.core.documents import ImageError
    from podwire.emulator.host.oci.pulling import pull_into

    if not words:
        raise UsageError("usage: podwire images pull IMAGE…")
    for word in words:
        try:
            found = pull_into(image_directory(), Reference.parse(word), image_directory().parent)
        except ImageError as error:
            raise UsageError(str(error)) from None
        except OSError as error:
            raise UsageError(f"{error.filename or word}: {error.strerror or error}") from None
        _report("Pulled", found)
    return 0


def _remove(words: Sequence[str]) -> int:
    if not words:
        raise UsageError("usage: podwire images rm IMAGE…")
    from podwire.emulator.host.oci.store import ImageStore, change

    for word, reference in [(each, Reference.parse(each)) for each in words]:
        remove = functools.partial(ImageStore.remove, reference=reference)
        try:
            is_removed = change(image_directory(), remove)
        except OSError as error:
            raise UsageError(f"{error.filename or word}: {error.strerror or error}") from None
        if not is_removed:
            raise UsageError(f"no such image: {word}; built-in images cannot be removed")
        print(f"Untagged: {word}")
    return 0


def _list(words: Sequence[str]) -> int:
    if words:
        raise UsageError(
            "'podwire images ls' takes no arguments; for one image, use 'podwire images IMAGE'"
        )
    return print_all(_loaded())


ACTIONS: Final[dict[str, Callable[[Sequence[str]], int]]] = {
    # Docker's words for what 'podwire images' does without one.
    "list": _list,
    "ls": _list,
    "load": _load,
    "pull": _pull,
    "rm": _remove,
}


def details(image: Image) -> str:
    """Everything that a manifest can use of an image."""
    return _table(
        {
            "does": (image.summary,),
            "names": image.names,
            "tags": image.tags or ("any",),
            "runs": (" ".join((*image.entrypoint, *image.cmd)),),
            "ports": image.exposed_ports,
            "programs": tuple(image.programs),
        }
    )


def _stored_details(image: StoredImage) -> str:
    return _table(
        {
            "does": (f"a real image, {_size(image)}",),
            "names": (familiar(image.reference),),
            "runs": (_command(image),),
            "user": (image.config.user,),
            "ports": image.config.ports,
            "volumes": image.config.volumes,
            "digest": (image.digest,),
            "note": (REPLACES if is_built_in(str(image.reference)) else "",),
        }
    )


def _table(rows: dict[str, tuple[str, ...]]) -> str:
    lines = [
        f"{label if not at else '':9}{value}"
        for label, values in rows.items()
        for at, value in enumerate(values)
        if value
    ]
    return "\n".join(lines)
