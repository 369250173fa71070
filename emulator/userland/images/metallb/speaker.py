"""MetalLB's speaker, which enables and configures the daemon of its node."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.images.metallb.programs import FLAGS, run_speaker
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import Image

_FLAGS: Final = (
    f"{FLAGS} namespace= pod-name= ignore-exclude-lb ml-bindaddr= ml-bindport= ml-labels= "
    "ml-secret-key-path= ml-wan-config log-level="
)

IMAGE: Final = Image(
    names=("quay.io/metallb/speaker",),
    size_bytes=53_000_000,
    entrypoint=("/speaker",),
    programs={"speaker": checked(run_speaker, _FLAGS)},
    summary="announces LoadBalancer addresses from its node",
)
