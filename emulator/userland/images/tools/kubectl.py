"""kubectl as an image, for Jobs and hooks that change their own cluster."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.permissions import directory
from podwire.emulator.userland.workloads.image import ETC_FILES, KUBERNETES_REGISTRIES, Image

IMAGE: Final = Image(
    names=(
        "bitnami/kubectl",
        "bitnamilegacy/kubectl",
        "alpine/kubectl",
        "rancher/kubectl",
        *(f"{registry}/kubectl" for registry in KUBERNETES_REGISTRIES),
    ),
    size_bytes=96_000_000,
    entrypoint=("kubectl",),
    user="1001",
    cmd=("--help",),
    style="gnu",
    files=ETC_FILES,
    permissions={"/.kube": directory(0o775)},
    root_names=("alpine/kubectl", *(f"{registry}/kubectl" for registry in KUBERNETES_REGISTRIES)),
    summary="kubectl with the permissions of the pod's service account, and a shell",
)
