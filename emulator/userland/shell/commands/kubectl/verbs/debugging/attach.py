"""kubectl attach."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.shell.commands.kubectl.podnames import container_of, pod_named
from podwire.emulator.userland.shell.commands.kubectl.streams import attach
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import Verb

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def attach_to(kube: Session) -> int:
    """Show what a container writes from now on, and with ``-i`` talk to it."""
    if len(kube.args.words) != 1:
        raise UsageError("at least 1 argument is required for attach")
    pod, _ = await pod_named(kube, kube.args.words[0])
    metadata = pod["metadata"]
    if kube.args.on("tty"):
        kube.ctx.err("If you don't see a command prompt, try pressing enter.\n")
        await kube.ctx.stderr.drain()
    path = PODS.path(metadata["namespace"], metadata["name"], "attach")
    return await attach(kube, path, [], container_of(kube, pod))


VERB: Final = Verb(
    attach_to,
    {
        "stdin": Option("i", switch=True),
        "tty": Option("t", switch=True),
        "container": Option("c"),
    },
    "kubectl attach (POD | TYPE/NAME) [-i] [-t] [-c CONTAINER]",
)
