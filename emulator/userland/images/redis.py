"""Redis: the official image, and the older one of Kubernetes' own examples."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.permissions import directory
from podwire.emulator.userland.redis.programs import commands, full_version, server_program
from podwire.emulator.userland.workloads.image import (
    DISTRIBUTIONS,
    ETC_FILES,
    KUBERNETES_REGISTRIES,
    File,
    Image,
    check_tag,
)

_ENTRYPOINT: Final = "docker-entrypoint.sh"
# Tags of the image in Kubernetes' registries, all with this version.
_EXAMPLE_TAGS: Final = ("e2e", "v1")
_EXAMPLE_VERSION: Final = "2.8.19"
_EXAMPLE_FILE: Final = "/etc/redis/redis.conf"


def _at_tag(image: Image, tag: str) -> Image:
    if tag in _EXAMPLE_TAGS:
        return replace(
            image,
            entrypoint=(),
            cmd=("redis-server", _EXAMPLE_FILE),
            programs={"redis-server": server_program(_EXAMPLE_VERSION)},
            commands=commands(_EXAMPLE_VERSION, _ENTRYPOINT),
            files={**ETC_FILES, _EXAMPLE_FILE: File(b"daemonize no\nport 6379\n")},
        )
    check_tag(tag, DISTRIBUTIONS)
    version = full_version(tag)
    return replace(
        image,
        libc="musl" if "alpine" in tag else "glibc",
        style="busybox" if "alpine" in tag else "gnu",
        env={**image.env, "REDIS_VERSION": version},
        programs={"redis-server": server_program(version)},
        commands=commands(version, _ENTRYPOINT),
    )


IMAGE: Final = Image(
    names=(
        "redis",
        "public.ecr.aws/docker/library/redis",
        *(f"{registry}/redis" for registry in KUBERNETES_REGISTRIES),
    ),
    size_bytes=52_513_184,
    entrypoint=(_ENTRYPOINT,),
    cmd=("redis-server",),
    exposed_ports=("6379/tcp",),
    working_dir="/data",
    volumes=("/data",),
    style="gnu",
    files=ETC_FILES,
    permissions={"/data": directory(0o755, 999, 999)},
    at_tag=_at_tag,
    summary="a Redis server with replication, and redis-cli",
)
