"""hello-app with cacheable responses, for CDN tutorials."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images.demos.hello_app import IMAGE as HELLO_APP
from podwire.emulator.userland.images.demos.hello_app import program
from podwire.emulator.userland.workloads.entry_point import checked

IMAGE: Final = replace(
    HELLO_APP,
    names=(
        "gcr.io/google-samples/hello-app-cdn",
        "us-docker.pkg.dev/google-samples/containers/gke/hello-app-cdn",
    ),
    tags=("1.0", "latest"),
    programs={"hello-app": checked(program({"Cache-Control": "max-age=86400,public"}))},
    summary="hello-app with a Cache-Control header",
)
