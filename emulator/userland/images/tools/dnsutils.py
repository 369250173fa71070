"""The images with DNS tools of Kubernetes' page on debugging DNS."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.workloads.image import ETC_FILES, KUBERNETES_REGISTRIES, Image

IMAGE: Final = Image(
    names=(
        "gcr.io/kubernetes-e2e-test-images/dnsutils",
        "gcr.io/kubernetes-e2e-test-images/jessie-dnsutils",
        *(f"{registry}/e2e-test-images/jessie-dnsutils" for registry in KUBERNETES_REGISTRIES),
        "tutum/dnsutils",
    ),
    size_bytes=84_000_000,
    cmd=("bash",),
    style="gnu",
    files=ETC_FILES,
    summary="a shell with dig, host and nslookup",
)
