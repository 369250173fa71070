"""The table of built-in images.

An image is a module that defines ``IMAGE``.  For example, ``fortune.py``::

    from typing import Final

    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.httpd import serve_until_stopped
    from podwire.emulator.userland.workloads.image import Image


    async def fortune(ctx: ContainerContext) -> int:
        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            return web.Response(text=f"{ctx.env['SAYING']}\\n")

        await serve_until_stopped(ctx, handle, 80)
        return 0


    IMAGE: Final = Image(
        names=("acme/fortune",),
        size_bytes=1_000_000,
        entrypoint=("/fortune",),
        env={"SAYING": "You will go far."},
        exposed_ports=("80/tcp",),
        programs={"fortune": fortune},
        summary="returns the value of $SAYING",
    )

To add an image, write its module and add the name to ``IMAGES``.  Name the module like the image,
with ``_`` for ``-``: it is then found without importing the others.  A program gets everything it
needs from ``ctx``: arguments, environment, network, files, clock, streams.
``emulator/userland/workloads`` has functions that several programs use.  Transcripts in
tests/unit/images/transcripts test an image's contents and responses.

Other packages can add images with entry points: see ``emulator/userland/workloads/installed.py``.
``podwire images`` lists all images, and the errors in those of packages.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.registry import ImageRegistry

if TYPE_CHECKING:
    from collections.abc import Sequence

IMAGES: Final = (
    "agnhost",
    "alpine",
    "busybox",
    "centos",
    "color",
    "controller",
    "coredns",
    "curl",
    "debian",
    "dnsutils",
    "dockercoins_hasher",
    "dockercoins_rng",
    "dockercoins_webui",
    "dockercoins_worker",
    "echo_server",
    "echoserver",
    "gb_frontend",
    "gb_redis_follower",
    "gb_redisslave",
    "hello",
    "hello_app",
    "hello_app_cdn",
    "hello_app_tls",
    "hello_frontend",
    "hello_go_gke",
    "hpa_example",
    "http_echo",
    "httpd",
    "kubectl",
    "kubernetes_bootcamp",
    "kuard",
    "kubia",
    "kubia_unhealthy",
    "netshoot",
    "network_multitool",
    "nginx",
    "nginx_unprivileged",
    "node_hello",
    "pause",
    "python",
    "redis",
    "test_webserver",
    "ubuntu",
    "webapp_color",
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
    width = max(len(name) for name, _ in rows)
    print(f"{'IMAGE':{width}}  WHAT IT DOES")
    for name, summary in rows:
        print(f"{name:{width}}  {summary}".rstrip())
    for problem in installed.problems:
        print(problem, file=sys.stderr)
    return int(bool(installed.problems))


# ``python -m podwire.emulator.userland.images.table`` is the older name of ``podwire images``.
if __name__ == "__main__":
    sys.exit(print_all())
