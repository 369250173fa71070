"""kubectl exec."""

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


async def execute(kube: Session) -> int:
    """Run a command in a container; returns its exit status."""
    args = kube.args
    if not args.words:
        raise UsageError("pod, type/name or --filename must be specified")
    name, *old = args.words
    # Without the dashes only old releases take the command.
    command = args.rest or ([] if kube.release.is_current else old)
    if not command:
        raise UsageError("you must specify at least one command for the container")
    pod, _ = await pod_named(kube, name)
    metadata = pod["metadata"]
    path = PODS.path(metadata["namespace"], metadata["name"], "exec")
    return await attach(kube, path, command, container_of(kube, pod))


VERB: Final = Verb(
    execute,
    {
        "stdin": Option("i", switch=True),
        "tty": Option("t", switch=True),
        "container": Option("c"),
    },
    "kubectl exec (POD | TYPE/NAME) [-i] [-t] [-c CONTAINER] -- COMMAND [ARGUMENT …]",
    mixed=False,
)
