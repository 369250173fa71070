"""Stand-ins for unavailable images, with ``images: {unknown: stand-in}`` in the cluster file."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.host.oci.core.references import STAND_IN_DIGEST, Reference
from podwire.emulator.userland.workloads.image import ETC_FILES, Image, PulledImage

if TYPE_CHECKING:
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.emulator.userland.workloads.context import ContainerContext

REASON: Final = "StandIn"
HELM_HOOK: Final = "helm.sh/hook"


def must_complete(pod: PodSpec, spec: ContainerSpec) -> bool:
    """Whether something waits for the container to exit, instead of to become ready."""
    if spec.name in (each.name for each in pod.init_containers):
        return not spec.always_restarted
    if pod.restart_policy == "Always" or spec.name not in (each.name for each in pod.containers):
        return False
    metadata = pod.obj["metadata"]
    owners = {each.get("kind") for each in metadata.get("ownerReferences") or ()}
    return "Job" in owners or HELM_HOOK in (metadata.get("annotations") or {})


def stand_in(pod: PodSpec, spec: ContainerSpec, cause: str) -> tuple[PulledImage, str]:
    """Return the stand-in for a container's image, and the message of its Event."""
    completes = must_complete(pod, spec)
    behavior = "exits with code 0 immediately" if completes else "is idle and listens on no port"
    text = (
        f'Image "{spec.image}" is unavailable, so container {spec.name} is a stand-in that '
        f"{behavior}; its command, probes and lifecycle hooks do not run"
    )

    async def program(ctx: ContainerContext) -> int:
        ctx.stdout.write(f"podwire: {text}\n".encode())
        if not completes:
            await ctx.stop.wait()
        return 0

    image = Image(
        names=("stand-in",),
        size_bytes=0,
        entrypoint=("/stand-in",),
        user="65535:65535",  # satisfies runAsNonRoot
        style="busybox",
        programs={"stand-in": program},
        files=ETC_FILES,
    )
    pulled = PulledImage(Reference.parse(spec.image), STAND_IN_DIGEST, image, is_placeholder=True)
    return pulled, f"{text}. Cause: {cause}"


def as_run(spec: ContainerSpec, pulled: PulledImage) -> ContainerSpec:
    """Return the spec without what needs the original image, if ``pulled`` is a placeholder."""
    if not pulled.is_placeholder:
        return spec
    return spec._replace(
        command=(),
        args=(),
        readiness=None,
        liveness=None,
        startup=None,
        post_start=None,
        pre_stop=None,
    )
