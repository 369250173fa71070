"""The table of built-in images.

An image is a module that defines ``IMAGE``; see docs/workloads.md#writing-a-custom-image.

To add an image, write its module and add the name to ``IMAGES``.  Name the module like the image,
with ``_`` for ``-``: it is then found without importing the others.  A program gets everything it
needs from ``ctx``: arguments, environment, network, files, clock, streams.
``emulator/userland/workloads`` has functions that several programs use.  Transcripts in
tests/unit/emulator/userland/images/transcripts test an image's contents and responses.

Other packages can add images with entry points: see ``emulator/userland/workloads/installed.py``.
``podwire images`` lists all images, and the errors in those of packages.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.tables import aligned
from podwire.emulator.userland.workloads.registry import ImageRegistry

if TYPE_CHECKING:
    from collections.abc import Sequence

IMAGES: Final = (
    "agnhost",
    "tools.alpine",
    "tools.busybox",
    "tools.centos",
    "demos.color",
    "controller",
    "coredns",
    "tools.curl",
    "tools.debian",
    "tools.dnsutils",
    "demos.dockercoins_hasher",
    "demos.dockercoins_rng",
    "demos.dockercoins_webui",
    "demos.dockercoins_worker",
    "echo_basic",
    "echo_server",
    "echoserver",
    "gateway",
    "demos.gb_frontend",
    "demos.gb_redis_follower",
    "demos.gb_redisslave",
    "demos.hello",
    "demos.hello_app",
    "demos.hello_app_cdn",
    "demos.hello_app_tls",
    "demos.hello_frontend",
    "demos.hello_go_gke",
    "demos.hpa_example",
    "http_echo",
    "httpd",
    "tools.iperf3",
    "kube_webhook_certgen",
    "tools.kubectl",
    "demos.kubernetes_bootcamp",
    "kuard",
    "demos.kubia",
    "demos.kubia_unhealthy",
    "metallb.controller",
    "metallb.speaker",
    "tools.netshoot",
    "tools.network_multitool",
    "nginx",
    "nginx_unprivileged",
    "demos.node_hello",
    "pause",
    "python",
    "redis",
    "serve_hostname",
    "stand_in",
    "test_webserver",
    "tools.ubuntu",
    "demos.webapp_color",
    "whoami",
)


def default_registry() -> ImageRegistry:
    """The registry of a node."""
    return ImageRegistry(image_modules())


def image_modules() -> tuple[str, ...]:
    """The modules of the built-in images."""
    return tuple(f"{__package__}.{name}" for name in IMAGES)


def print_all(others: Sequence[tuple[str, str]] = ()) -> int:
    """Print all images; returns 1 if an image of another package cannot be used.

    ``others`` are names and descriptions of further images.
    """
    registry = default_registry()
    installed = registry.installed()
    images = (*registry.builtin(), *installed.images)
    rows = [*((image.names[0], image.summary) for image in images), *others]
    print(*aligned([("IMAGE", "WHAT IT DOES"), *rows], gap=2), sep="\n")
    for problem in installed.problems:
        print(problem, file=sys.stderr)
    return int(bool(installed.problems))
