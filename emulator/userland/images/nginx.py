"""nginx: the official image, and those of Kubernetes' own examples."""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import Final

from podwire.emulator.userland.nginx.default_site import DOCUMENT_ROOT
from podwire.emulator.userland.nginx.image_files import DEFAULT_FILES, USERS
from podwire.emulator.userland.nginx.pages import LATEST, page_time, sorry_page, welcome_page
from podwire.emulator.userland.nginx.programs import COMMAND, ENTRYPOINT, container_program
from podwire.emulator.userland.nginx.runtime_files import CACHE
from podwire.emulator.userland.permissions import directory
from podwire.emulator.userland.workloads.image import (
    DISTRIBUTIONS,
    ETC_FILES,
    KUBERNETES_REGISTRIES,
    File,
    Image,
    check_tag,
    version_of,
)

VARIANTS: Final = DISTRIBUTIONS | {"mainline", "stable", "perl", "otel"}


def full_version(tag: str) -> str:
    """The three-part version of a tag: ``1.25`` → ``1.25.0``, ``latest`` → LATEST."""
    version = version_of(tag)
    if not version or version == "1":
        return LATEST
    return version if version.count(".") >= 2 else version + ".0" * (2 - version.count("."))


@functools.lru_cache(maxsize=16)
def _pages(version: str) -> dict[str, File]:
    """The pages of a version; all pods share them."""
    pages = {"50x.html": sorry_page(version), "index.html": welcome_page(version)}
    time = page_time(version)
    return {f"{DOCUMENT_ROOT}/{name}": File(page, time) for name, page in pages.items()}


def _at_tag(image: Image, tag: str) -> Image:
    check_tag(tag, VARIANTS)
    version = full_version(tag)
    program = container_program(version)
    return replace(
        image,
        libc="musl" if "alpine" in tag else "glibc",
        env={**image.env, "NGINX_VERSION": version},
        files={**image.files, **_pages(version)},
        programs={"nginx": program, ENTRYPOINT: program},
    )


IMAGE: Final = Image(
    names=(
        "nginx",
        "public.ecr.aws/docker/library/nginx",
        "public.ecr.aws/nginx/nginx",
        *(
            f"{registry}/{name}"
            for registry in KUBERNETES_REGISTRIES
            for name in ("nginx", "nginx-slim")
        ),
    ),
    size_bytes=72_225_394,
    cmd=COMMAND,
    exposed_ports=("80/tcp",),
    style="gnu",
    files={**ETC_FILES, **USERS, **DEFAULT_FILES},
    permissions={CACHE: directory()},
    at_tag=_at_tag,
    summary="a web server and proxy that reads mounted configuration",
)
