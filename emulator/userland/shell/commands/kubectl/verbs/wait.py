"""kubectl wait."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery import jsonpath
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTOR,
    SWITCH,
    Verb,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

POLL_S: Final = 0.1
TIMEOUT: Final = "30s"


async def wait(kube: Session) -> int:
    """Wait until each object meets the condition of ``--for``; 1 if one does not in time."""
    what = kube.args.text("for")
    if not what:
        raise UsageError("must specify --for")
    limit, status = parse_duration_s(kube.args.text("timeout") or TIMEOUT) or 0.0, 0
    try:
        found = await read_selected(kube)
    except ApiError as error:
        if error.is_not_found and what == "delete":
            return 0
        raise
    if not found:
        raise UsageError("no matching resources found")
    deadline = kube.ctx.clock.monotonic() + limit
    for kind, obj in found:
        name = obj["metadata"]["name"]
        path = kind.path_of(obj)
        now: Object | None = obj
        while not _is_met(now, what):
            if kube.ctx.clock.monotonic() >= deadline:
                kube.ctx.err("error: timed out waiting for the condition on "
                             f"{kind.resource.plural}/{name}\n")  # fmt: skip
                status = 1
                break
            await asyncio.sleep(POLL_S)
            now = await kube.get_or_none(path)
        else:
            done = "deleted" if now is None else "condition met"
            kube.ctx.out(f"{kind.shown}/{name} {done}\n")
    return status


def _is_met(obj: Object | None, what: str) -> bool:
    """Whether ``delete``, ``condition=Ready`` or ``jsonpath={…}=VALUE`` is true of the object."""
    if what == "delete" or obj is None:
        return obj is None
    kind, _, detail = what.partition("=")
    if kind == "condition":
        name, _, value = detail.partition("=")
        conditions = (obj.get("status") or {}).get("conditions") or ()
        states = {each["type"].lower(): str(each["status"]).lower() for each in conditions}
        return states.get(name.lower()) == (value or "true").lower()
    if kind == "jsonpath":
        path, _, value = detail.partition("}")
        found = [jsonpath.shown(each) for each in jsonpath.values(path.strip("'{"), obj)]
        return value.strip("='") in found if value.strip("'") else bool(found)
    raise UsageError(f"unrecognized condition: {what!r}")


VERB: Final = Verb(
    wait,
    {**FILES, "for": Option(), "timeout": Option(), "selector": SELECTOR, "all": SWITCH},
    "kubectl wait --for=(delete | condition=NAME | jsonpath={PATH}=VALUE) TYPE/NAME [options]",
)
