"""The Guestbook's replica: Redis that follows the Service ``redis-master``."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.redis.programs import commands, server_program
from podwire.emulator.userland.workloads.image import ETC_FILES, File, Image

_VERSION: Final = "2.8.19"


def start_script(role: str) -> File:
    """Follow the Service ``redis-ROLE``, by its name or by its variable."""
    return File(
        f"""\
#!/bin/sh
if [ "$GET_HOSTS_FROM" = env ]; then
  exec redis-server --slaveof "$REDIS_{role.upper()}_SERVICE_HOST" 6379
else
  exec redis-server --slaveof redis-{role} 6379
fi
""".encode()
    )


IMAGE: Final = Image(
    names=("gcr.io/google_samples/gb-redisslave", "gcr.io/google-samples/gb-redisslave"),
    size_bytes=109_508_753,
    entrypoint=("/entrypoint.sh",),
    cmd=("/bin/sh", "-c", "/run.sh"),
    exposed_ports=("6379/tcp",),
    working_dir="/data",
    volumes=("/data",),
    style="gnu",
    programs={"redis-server": server_program(_VERSION)},
    commands=commands(_VERSION, "entrypoint.sh"),
    files={**ETC_FILES, "/run.sh": start_script("master")},
    summary="the Guestbook's replica of redis-master",
)
