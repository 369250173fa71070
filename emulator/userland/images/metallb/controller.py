"""A placeholder for MetalLB's controller, whose work is built into the cluster."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.images.metallb.programs import FLAGS, run_controller
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import Image

IMAGE: Final = Image(
    names=("quay.io/metallb/controller",),
    size_bytes=29_000_000,
    entrypoint=("/controller",),
    programs={"controller": checked(run_controller, f"{FLAGS} ml-secret-name= webhook-mode=")},
    summary="a placeholder: the control plane assigns addresses",
)
