"""kubectl expose."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core import generators as made
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.create import send
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import FILES, OUTPUT, Verb

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

_EXPOSABLE: Final = ("Pod", "Service", "ReplicationController", "Deployment", "ReplicaSet")


async def expose(kube: Session) -> int:
    """Make a Service for the pods of each object."""
    for kind, obj in await read_selected(kube):
        if kind.resource.kind not in _EXPOSABLE:
            raise UsageError(f"cannot expose a {kind.shown}")
        service = find(await kube.kinds(), "services")
        await send(kube, service, made.exposed(kube.args, obj), "exposed")
    return 0


VERB: Final = Verb(
    expose,
    {**FILES, **made.EXPOSE, "output": OUTPUT, "dry-run": Option(alone="client")},
    "kubectl expose (-f FILE | TYPE NAME) [--port=PORT] [--type=TYPE] [options]",
)
