"""The description of an emulated image."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.oci.core.references import Reference

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Mapping

    from podwire.emulator.userland.permissions import Permissions
    from podwire.emulator.userland.shell.context import Command
    from podwire.emulator.userland.workloads.context import Program

# Present and former registries of the Kubernetes project's images.
KUBERNETES_REGISTRIES: Final = (
    "registry.k8s.io",
    "k8s.gcr.io",
    "gcr.io/google_containers",
    "gcr.io/google-containers",
)
# Docker's default environment.
DEFAULT_ENV: Final = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
# The tags without a version, of the images that Docker builds for several distributions.
DISTRIBUTIONS: Final = frozenset(
    ("latest", "", "alpine", "slim", "trixie", "bookworm", "bullseye", "buster", "stretch",
     "jessie", "wheezy")
)  # fmt: skip
_VERSION = re.compile(r"v?(\d+(?:\.\d+)*)")


class File(NamedTuple):
    """A file of an image; ``mtime`` is Unix seconds."""

    data: bytes
    mtime: float = 0.0


def os_release(name: str, system: str, version: str) -> dict[str, File]:
    """/etc/os-release of a distribution: ``Alpine Linux``, ``alpine`` and ``3.22.2``."""
    text = f'NAME="{name}"\nID={system}\nVERSION_ID="{version}"\nPRETTY_NAME="{name} {version}"\n'
    return {"/etc/os-release": File(text.encode())}


# For images with a shell.
ETC_FILES: Final = {
    "/etc/passwd": File(b"root:x:0:0:root:/root:/bin/sh\n"),
    "/etc/group": File(b"root:x:0:\n"),
}


@dataclass(frozen=True, slots=True)
class Image:
    """One image; most fields are those of Docker's image configuration.

    ``names`` are the names by which it is pulled, without a tag, as in a manifest: ``nginx``.
    ``tags`` are the existing tags; if empty, every tag exists.  If the image differs between tags,
    ``at_tag(image, tag)`` returns the one for a tag, or raises NoSuchTagError.  For repositories
    that are no longer updated, ``latest_tags`` has the tag that ``at_tag`` gets for ``latest``.

    Process 1 of a container is ``entrypoint`` and ``cmd``, unless the pod overrides them.  Their
    first word, without its directory, selects one of ``programs``, or else a command of the shell.
    ``style`` is the kind of tools in the image: ``busybox``, ``gnu``, or ``""`` for none, as in
    distroless images.  ``commands`` are additional commands that only this image has.

    ``volumes`` are directories that stay writable even if the pod requests a read-only root.

    ``libc`` is the image's C library, ``glibc`` or ``musl``; the two resolve hostnames differently.

    ``summary`` is a short description of the image, for ``podwire images``.

    Programs run as ``user``, unless the pod sets one, or the image is pulled by one of its
    ``root_names``.  Files and directories belong to root, which alone may write to them, unless
    ``permissions`` has their path; files that begin with ``#!`` are executable.

    ``exposed_ports`` (``80/tcp``) is only informative: all ports can be reached.  ``size_bytes`` is
    the size that a pull reports.
    """

    names: tuple[str, ...]
    size_bytes: int
    entrypoint: tuple[str, ...] = ()
    cmd: tuple[str, ...] = ()
    env: Mapping[str, str] = field(default_factory=lambda: DEFAULT_ENV)
    exposed_ports: tuple[str, ...] = ()
    user: str = ""
    working_dir: str = "/"
    volumes: tuple[str, ...] = ()
    style: str = ""
    libc: str = "glibc"
    programs: Mapping[str, Program] = field(default_factory=dict)
    commands: Mapping[str, Command] = field(default_factory=dict)
    files: Mapping[str, File] = field(default_factory=dict)
    tags: tuple[str, ...] = ()
    at_tag: Callable[[Image, str], Image] | None = None
    summary: str = ""
    latest_tags: Mapping[str, str] = field(default_factory=dict)
    permissions: Mapping[str, Permissions] = field(default_factory=dict)
    root_names: tuple[str, ...] = ()

    def check(self) -> None:
        """Raise UsageError if a field has a wrong type."""
        texts: dict[str, object] = {
            "names": self.names,
            "entrypoint": self.entrypoint,
            "cmd": self.cmd,
            "env": (*self.env, *self.env.values()),
            "files": tuple(self.files),
            "tags": self.tags,
            "volumes": self.volumes,
            "summary": (self.summary,),
        }
        for name, found in texts.items():
            if not isinstance(found, tuple) or not all(isinstance(each, str) for each in found):
                raise UsageError(f"{name}: expected strings, found {found!r}")
        for path, file in self.files.items():
            if not isinstance(file, File):
                raise UsageError(f"files: {path}: expected a File, found {type(file).__name__}")

    @property
    def repositories(self) -> tuple[str, ...]:
        """The full names: ``docker.io/library/nginx``; raises UsageError if one is malformed."""
        return tuple(Reference.parse(name).repository for name in self.names)

    @property
    def short_name(self) -> str:
        """The last part of the first name: ``netshoot``.  ``Command.in_images`` uses it."""
        return self.names[0].rpartition("/")[2]


class PulledImage(NamedTuple):
    """An image as it was pulled, by a certain name and tag.

    The container of a placeholder runs without its command, probes and lifecycle hooks.
    """

    reference: Reference
    image_id: str
    image: Image
    is_placeholder: bool = False
    # Why no container can be created from it on this node, or "".
    refusal: str = ""

    @property
    def repo_digest(self) -> str:
        """``docker.io/library/nginx@sha256:…``, as ``status.containerStatuses[].imageID``."""
        return f"{self.reference.repository}@{self.image_id}"


class NoSuchTagError(Exception):
    """Raised by ``Image.at_tag`` for a tag that the repository does not have."""


def check_tag(tag: str, variants: Container[str]) -> None:
    """Raise NoSuchTagError for a mistyped version, such as ``1.161``, or an unknown word.

    ``variants`` are the words that a tag can begin with instead of a version.  Versions that come
    out later than this code exist.
    """
    first = tag.partition("-")[0]
    version = _VERSION.fullmatch(first)
    if version is None and first.rstrip("0123456789.") not in variants:
        raise NoSuchTagError(tag)
    if version is not None and any(len(part) > 2 for part in version[1].split(".")):
        raise NoSuchTagError(tag)


def version_of(tag: str) -> str:
    """The version in a tag: ``1.7.9`` in ``1.7.9-alpine``; empty for ``latest``."""
    match = _VERSION.match(tag)
    return match[1] if match else ""
