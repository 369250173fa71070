"""kubectl expose."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core import patches
from podwire.emulator.userland.shell.commands.kubectl.core.generators import (
    services,
)
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    CREATING,
    FILES,
    Verb,
)
from podwire.emulator.userland.shell.commands.kubectl.writes import (
    send_generated,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

_EXPOSABLE: Final = ("Pod", "Service", "ReplicationController", "Deployment", "ReplicaSet")


async def expose(kube: Session) -> int:
    """Create a Service for the pods of each object."""
    for kind, obj in await read_selected(kube):
        resource = kind.resource
        if resource.kind not in _EXPOSABLE:
            raise UsageError(f"cannot expose a {resource.kind}.{resource.group}".rstrip("."))
        service = patches.with_overrides(services.exposed(kube.args, obj), kube.args)
        await send_generated(kube, service, "exposed")
    return 0


VERB: Final = Verb(
    expose,
    {
        **FILES,
        **services.EXPOSE_OPTIONS,
        "load-balancer-ip": Option(),
        **patches.OVERRIDE_OPTIONS,
        **CREATING,
    },
    "kubectl expose (-f FILE | TYPE NAME) [--port=PORT] [--type=TYPE] [options]",
)
