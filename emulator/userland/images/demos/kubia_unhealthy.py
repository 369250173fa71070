"""kubia-unhealthy, whose liveness probe fails after five requests."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.images.demos.kubia import IMAGE as KUBIA
from podwire.emulator.userland.images.demos.kubia import program
from podwire.emulator.userland.workloads.entry_point import checked

_FIRST_ERROR: Final = 6

IMAGE: Final = replace(
    KUBIA,
    names=("luksa/kubia-unhealthy",),
    tags=(),
    at_tag=None,
    programs={
        "node": checked(
            program("You've hit", _FIRST_ERROR, "I'm not well. Please restart me!"), script="app.js"
        )
    },
    summary="kubia that fails after five requests, for liveness probes",
)
