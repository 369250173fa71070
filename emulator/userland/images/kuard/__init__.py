"""kuard, the application of the book "Kubernetes: Up and Running"."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.images.kuard.program import kuard
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import ETC_FILES, Image

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

_RELEASE: Final = "v0.10.0"
_FLAGS: Final = (
    "address= keygen-enable keygen-exit-code= keygen-exit-on-complete keygen-memq-queue= "
    "keygen-memq-server= keygen-num-to-gen= keygen-time-to-run= liveness-fail-next= "
    "readiness-fail-next="
)


def _at_tag(image: Image, tag: str) -> Image:
    version = tag if tag.startswith("v") else f"{_RELEASE}-{tag if tag != 'latest' else 'blue'}"

    async def run(ctx: ContainerContext) -> int:
        """The program with the version of this tag, which sets the colour of its page."""
        return await kuard(ctx, version)

    return replace(image, programs={"kuard": checked(run, _FLAGS, rejected="tls-address tls-dir")})


IMAGE: Final = Image(
    names=("gcr.io/kuar-demo/kuard", "gcr.io/kuar-demo/kuard-amd64"),
    size_bytes=11_812_099,
    entrypoint=("/kuard",),
    style="busybox",
    libc="musl",
    files=ETC_FILES,
    at_tag=_at_tag,
    summary=(
        "pages and an API that describe the pod; /healthy and /ready fail on demand; keygen, memq"
    ),
)
