"""A placeholder for MetalLB's speaker, whose work is built into the cluster."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.images.metallb.programs import FLAGS, serve_probes
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import Image

IMAGE: Final = Image(
    names=("quay.io/metallb/speaker",),
    size_bytes=53_000_000,
    entrypoint=("/speaker",),
    programs={"speaker": checked(serve_probes, FLAGS)},
    summary="a placeholder: MetalLB is built in",
)
