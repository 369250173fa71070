"""Finds images by name: first the built-in ones, then those of other packages.

Nothing is downloaded.  Digests are computed from the name, so they are the same on every node.
"""

from __future__ import annotations

import hashlib
from dataclasses import replace
from importlib import import_module
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import advise, suggest_restart
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.oci.core.references import DEFAULT_REGISTRY, Reference
from podwire.emulator.userland.workloads.image import NoSuchTagError, PulledImage

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.userland.workloads.image import Image
    from podwire.emulator.userland.workloads.installed import InstalledImages


class PullError(PodwireError):
    """The image is unavailable or damaged; the message is that of containerd.

    The pod's Event begins with ``remedy``, and has ``summary`` in place of a long message.
    """

    def __init__(self, message: str, remedy: str = "", summary: str = "") -> None:
        super().__init__(message)
        self.remedy = remedy
        self.summary = summary or message


class ImageNotFoundError(PullError):
    """The image does not exist."""


class ImageRegistry:
    """The images that a node can pull."""

    # Whether images may have to be fetched; if so, the kubelet calls ``pull`` and not ``resolve``.
    pulls = False
    # How to get the real image instead of a stand-in.
    _real_remedy = "source=registry gets the real one"

    def __init__(self, modules: Iterable[str]) -> None:
        """``modules`` define an ``IMAGE`` each; they are imported when an image is looked up."""
        self._modules = tuple(modules)
        self._installed: InstalledImages | None = None

    def resolve(self, name: str) -> PulledImage:
        """Return the image; raises UsageError for a malformed name, else ImageNotFoundError."""
        reference = Reference.parse(name)
        image = self._find(reference)
        if image is None:
            raise self._unknown(reference)
        if image.tags and reference.tag not in image.tags:
            text = _unresolved(reference, f"{reference}: not found")
            raise ImageNotFoundError(f"{text}; its tags are {', '.join(image.tags)}")
        try:
            if image.at_tag is not None:
                tag = reference.tag
                if tag == "latest":
                    tag = image.latest_tags.get(reference.repository, tag)
                image = image.at_tag(image, tag)
            if reference.repository in (Reference.parse(n).repository for n in image.root_names):
                image = replace(image, user="")
            image.check()
        except NoSuchTagError:
            text = _unresolved(reference, f"{reference}: not found")
            raise ImageNotFoundError(text) from None
        # Code of another package can raise anything; only pods of this image must fail.
        except Exception as error:
            raise ImageNotFoundError(
                f'failed to pull and unpack image "{reference}": {type(error).__name__}: {error}'
            ) from error
        digest = hashlib.sha256(f"{reference.repository}:{reference.tag}".encode())
        return PulledImage(reference, reference.digest or f"sha256:{digest.hexdigest()}", image)

    async def pull(self, name: str, logins: Sequence[str] = ()) -> PulledImage:
        """Bring an image to the node; raises PullError or the errors of ``resolve``.

        ``logins`` are texts in the form of Docker's file of logins.
        """
        return self.resolve(name)

    def present(self, name: str, pulled: PulledImage | None) -> PulledImage | None:
        """The image that a node has by this name; ``pulled`` is what it has pulled, if anything."""
        return pulled

    def _find(self, reference: Reference) -> Image | None:
        repository = reference.repository
        # Try the modules with the image's name first, so that others are rarely imported.
        name = repository.rpartition("/")[2].replace("-", "_")
        likely = (f".{name}", f"_{name}")
        for module in sorted(self._modules, key=lambda each: not each.endswith(likely)):
            image = _load(module)
            if repository in image.repositories:
                return image
        found = (each for each in self.installed().images if repository in each.repositories)
        return next(found, None)

    def builtin(self) -> tuple[Image, ...]:
        """The built-in images."""
        return tuple(map(_load, self._modules))

    def installed(self) -> InstalledImages:
        """The images of other packages; they are loaded only once, since that is slow."""
        if self._installed is None:
            from podwire.emulator.userland.workloads.installed import installed_images

            self._installed = installed_images(self.builtin())
        return self._installed

    def _remedy(self) -> str:
        """Return what to do about an unknown image."""
        restart = suggest_restart("--images", "unknown=stand-in")
        return f"For a stand-in, run '{restart}'; {self._real_remedy}."

    def _unknown(self, reference: Reference) -> ImageNotFoundError:
        """Return the error for an unknown image, which also names broken entry points."""
        names = (module.rpartition(".")[2].replace("_", "-") for module in self._modules)
        supply = advise(
            "'podwire images' lists the available ones",
            in_browser=f"use a built-in one ({', '.join(names)})",
        )
        reasons = (f"this cluster does not download images: {supply}", *self.installed().problems)
        summary = "; ".join(reasons)
        message = f"{_not_found(reference)}; {summary}"
        remedy = advise(self._remedy(), in_browser="")
        return ImageNotFoundError(message, remedy, advise(summary, in_browser=message))


def _load(module: str) -> Image:
    image: Image = import_module(module).IMAGE
    return image


def _not_found(reference: Reference) -> str:
    """What a registry answers for a repository that it does not have."""
    registry, _, path = reference.repository.partition("/")
    if registry == DEFAULT_REGISTRY:
        cause = (
            "pull access denied, repository does not exist or may require authorization: "
            "server message: insufficient_scope: authorization failed"
        )
    else:
        cause = f"{registry}/{path}: not found"
    return _unresolved(reference, cause)


def _unresolved(reference: Reference, cause: str) -> str:
    return (
        f'failed to pull and unpack image "{reference}": failed to resolve reference '
        f'"{reference}": {cause}'
    )
