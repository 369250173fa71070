"""kubectl events."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.resource import EVENTS
from podwire.emulator.kube.client.responses import watch_event
from podwire.emulator.userland.shell.commands.kubectl.core.documents import without_managed_fields
from podwire.emulator.userland.shell.commands.kubectl.core.events import HEADINGS, last_seen, row
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import Columns
from podwire.emulator.userland.shell.commands.kubectl.printing import output_format, print_objects
from podwire.emulator.userland.shell.commands.kubectl.session import lines_of
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import PRINTING, SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

TYPES: Final = ("normal", "warning")


async def events(kube: Session) -> int:
    """List events, the oldest first; with ``--watch``, print them as they occur."""
    fields = await _field_selector(kube)
    types = [each.lower() for each in kube.args.all("types") if each]
    if any(each not in TYPES for each in types):
        raise UsageError("valid --types are Normal or Warning")
    printer = _Printer(kube, find(await kube.kinds(), "events"))

    def is_wanted(event: Object) -> bool:
        return not types or event.get("type", "").lower() in types

    if kube.args.on("watch"):
        path, params = EVENTS.path(kube.namespace), {"watch": "true", "fieldSelector": fields}
        async with kube.client.stream(path, params=params) as content:
            async for line in lines_of(content):
                change = watch_event(line, path)
                if change.type in ("ADDED", "MODIFIED") and is_wanted(change.object):
                    printer.print([change.object])
                    await kube.ctx.stdout.drain()
    elif found := list(
        filter(is_wanted, await kube.list_objects(EVENTS, kube.namespace, fields=fields))
    ):
        printer.print(sorted(found, key=last_seen))
    else:
        where = f" in {kube.namespace} namespace" if kube.namespace else ""
        kube.ctx.err(f"No events found{where}.\n")
    return 0


async def _field_selector(kube: Session) -> str:
    """Return the selector for the object that ``--for`` names."""
    if not (wanted := kube.args.text("for")):
        return ""
    type_name, slash, name = wanted.partition("/")
    if not slash or not name:
        raise UsageError("--for must be in resource/name form")
    if "/" in name:
        raise UsageError("arguments in resource/name form may not have more than one slash")
    resource = find(await kube.kinds(), type_name).resource
    fields = {"kind": resource.kind, "apiVersion": resource.api_version, "name": name}
    return ",".join(f"involvedObject.{field}={value}" for field, value in fields.items())


class _Printer:
    """Prints a list of events, or those of a watch one at a time."""

    def __init__(self, kube: Session, kind: Kind) -> None:
        self._kube = kube
        self._kind = kind
        self._columns = Columns(kube.release.min_width)
        self._is_first = True

    def print(self, events: list[Object]) -> None:
        if output_format(self._kube):
            self._print_objects(events)
        else:
            self._kube.ctx.out(self._table(events))
        self._is_first = False

    def _table(self, events: list[Object]) -> str:
        args, now = self._kube.args, self._kube.ctx.clock.time()
        rows = [list(HEADINGS)] if self._is_first and not args.on("no-headers") else []
        rows += [row(event, now) for event in events]
        return self._columns.align(each if args.on("all-namespaces") else each[1:] for each in rows)

    def _print_objects(self, events: list[Object]) -> None:
        kube = self._kube
        objects = [{"apiVersion": "v1", "kind": "Event", **event} for event in events]
        if not kube.args.on("show-managed-fields"):
            objects = [without_managed_fields(each) for each in objects]
        has_one_line_each = output_format(kube).startswith(("name", "custom-columns"))
        if not has_one_line_each and not kube.args.on("watch"):
            objects = [{"apiVersion": "v1", "kind": "EventList", "metadata": {}, "items": objects}]
        print_objects(kube, [(self._kind, each) for each in objects], is_list=False)


VERB: Final = Verb(
    events,
    {
        "for": Option(),
        "types": Option(),
        "all-namespaces": Option("A", switch=True),
        "watch": Option("w", switch=True),
        "no-headers": SWITCH,
        **PRINTING,
    },
    "kubectl events [--for TYPE/NAME] [--types=Normal,Warning] [--watch] [options]",
)
