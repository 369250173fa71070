"""The newer Guestbook's replica: Redis that follows the Service ``redis-leader``."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images.demos.gb_redisslave import IMAGE as OLDER
from podwire.emulator.userland.images.demos.gb_redisslave import start_script

IMAGE: Final = replace(
    OLDER,
    names=(
        "gcr.io/google-samples/gb-redis-follower",
        "gcr.io/google_samples/gb-redis-follower",
        "us-docker.pkg.dev/google-samples/containers/gke/gb-redis-follower",
    ),
    files={**OLDER.files, "/run.sh": start_script("leader")},
    summary="the newer Guestbook's replica of redis-leader",
)
