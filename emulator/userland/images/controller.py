"""The Ingress controller of the Kubernetes project, which configures an nginx."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx.image_files import DEFAULT_FILES
from podwire.emulator.userland.permissions import directory
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import (
    ETC_FILES,
    KUBERNETES_REGISTRIES,
    Image,
    version_of,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

LATEST: Final = "1.13.0"
_FLAGS: Final = (
    "controller-class= ingress-class= publish-service= publish-status-address= "
    "configmap= watch-ingress-without-class validating-webhook= "
    "validating-webhook-certificate= validating-webhook-key="
)


async def _pre_stop(ctx: ContainerContext) -> int:
    """Leave the graceful shutdown to the kubelet's SIGTERM, which follows this hook."""
    return 0


def _at_tag(image: Image, tag: str) -> Image:
    version = version_of(tag) or LATEST

    async def controller(ctx: ContainerContext) -> int:
        from podwire.emulator.userland.ingress.program import run_controller

        return await run_controller(ctx, version)

    programs = {
        "nginx-ingress-controller": checked(controller, _FLAGS),
        "wait-shutdown": checked(_pre_stop),
    }
    return replace(image, programs=programs)


IMAGE: Final = Image(
    names=tuple(f"{each}/ingress-nginx/controller" for each in KUBERNETES_REGISTRIES),
    size_bytes=104_000_000,
    entrypoint=("/nginx-ingress-controller",),
    exposed_ports=("80/tcp", "443/tcp"),
    files={**ETC_FILES, "/etc/nginx/mime.types": DEFAULT_FILES["/etc/nginx/mime.types"]},
    # Upstream's manifests run it as user 101, and OpenShift as any other.
    permissions=dict.fromkeys(("/etc/nginx", "/etc/ingress-controller"), directory(0o777, 101, 82)),
    at_tag=_at_tag,
    summary="an Ingress controller: hosts, paths, TLS, rewrites",
)
