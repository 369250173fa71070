"""agnhost, the test image of Kubernetes; ``program.py`` has its subcommands."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.images.agnhost.program import COMMAND, UPLOADS, agnhost
from podwire.emulator.userland.permissions import directory
from podwire.emulator.userland.workloads.image import ETC_FILES, Image

IMAGE: Final = Image(
    names=(
        "registry.k8s.io/e2e-test-images/agnhost",
        "k8s.gcr.io/e2e-test-images/agnhost",
        "e2eteam/agnhost",
        "k8se2eteam/agnhost",
    ),
    size_bytes=52_494_448,
    entrypoint=("/agnhost",),
    cmd=("pause",),
    exposed_ports=("80/tcp", "5000/tcp", "8080/tcp", "8081/tcp", "9376/tcp"),
    style="busybox",
    libc="musl",
    # Upstream's tests of entrypoints use the second name.
    programs={"agnhost": agnhost, "agnhost-2": agnhost},
    commands={"agnhost": COMMAND, "agnhost-2": COMMAND},
    files=ETC_FILES,
    permissions={UPLOADS: directory()},
    summary="the Kubernetes test image, with its networking subcommands",
)
