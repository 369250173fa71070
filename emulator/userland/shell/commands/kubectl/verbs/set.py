"""kubectl set: changes one aspect of workloads, Services or role bindings."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.objects import copy_json
from podwire.emulator.userland.shell.commands.kubectl.core import patches, setters
from podwire.emulator.userland.shell.commands.kubectl.core.generators import (
    rbac,
)
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    non_empty,
    parse_pairs,
)
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    FILES,
    SELECTOR,
    SWITCH,
    WRITING,
    Verb,
    group,
)
from podwire.emulator.userland.shell.commands.kubectl.writes import (
    report,
    send_patch,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def _change_each(
    kube: Session,
    words: Sequence[str],
    change: Callable[[Object], None],
    done: str,
    *,
    reports_unchanged: bool = False,
) -> int:
    """Apply a change to each object that the words or ``-f`` name."""
    for kind, obj in await read_selected(kube, words):
        changed = copy_json(obj)
        change(changed)
        if patch := patches.difference(obj, changed):
            report(kube, kind, await send_patch(kube, kind, obj, patch, "json"), done)
        elif reports_unchanged:
            report(kube, kind, obj, done)
    return 0


async def _image(kube: Session) -> int:
    words = kube.args.words
    images = parse_pairs([word for word in words if "=" in word], "invalid image format: {}")
    if not images:
        raise UsageError("at least one image update is required")
    names = [word for word in words if "=" not in word]
    return await _change_each(
        kube, names, partial(setters.set_images, images=images), "image updated"
    )


async def _env(kube: Session) -> int:
    args = kube.args
    changes = [word for word in args.words if "=" in word or word.endswith("-")]
    names = [word for word in args.words if word not in changes]
    changes = [*args.options.get("env", ()), *changes]
    if "-" in changes:
        raise UsageError("reading variables from standard input is not emulated; pass KEY=VALUE")
    removed = [word[:-1] for word in changes if "=" not in word and word.endswith("-")]
    pairs = parse_pairs(
        [word for word in changes if word[:-1] not in removed], "invalid environment variable: {}"
    )
    variables = [non_empty(name=name, value=value) for name, value in pairs.items()]
    variables += await _variables_from(kube)
    variables = [each | {"name": args.text("prefix") + each["name"]} for each in variables]
    change = partial(setters.set_variables, args=args, variables=variables, removed=removed)
    if args.on("list"):
        for _, obj in await read_selected(kube, names):
            change(obj)
            kube.ctx.out(setters.list_variables(obj, args))
        return 0
    if not variables and not removed:
        raise UsageError("at least one environment variable must be provided")
    return await _change_each(kube, names, change, "env updated")


async def _variables_from(kube: Session) -> list[Object]:
    """Return the variables of ``set env --from``."""
    if not (source := kube.args.text("from")):
        if kube.args.text("keys"):
            raise UsageError(
                "when specifying --keys, a configmap or secret must be provided with --from"
            )
        return []
    type_name, _, name = source.partition("/")
    if not name:
        raise UsageError("--from must be configmap/NAME or secret/NAME")
    resource = find(await kube.kinds(), type_name).resource
    obj = await kube.request("GET", resource.path(kube.namespace, name))
    return setters.variables_from(obj, kube.args.all("keys"))


async def _resources(kube: Session) -> int:
    args = kube.args
    if not args.text("limits") and not args.text("requests"):
        raise UsageError(
            "you must specify an update to requests or limits (in the form of --requests/--limits)"
        )
    change = partial(setters.set_resources, args=args)
    done = "resource requirements updated"
    return await _change_each(kube, args.words, change, done, reports_unchanged=True)


async def _selector(kube: Session) -> int:
    if not kube.args.words:
        raise UsageError("one selector is required")
    *names, text = kube.args.words
    change = partial(setters.set_selector, text=text)
    return await _change_each(kube, names, change, "selector updated", reports_unchanged=True)


async def _service_account(kube: Session) -> int:
    if not kube.args.words:
        raise UsageError("serviceaccount is required")
    *names, account = kube.args.words
    change = partial(setters.set_service_account, name=account)
    return await _change_each(kube, names, change, "serviceaccount updated", reports_unchanged=True)


async def _subject(kube: Session) -> int:
    if not rbac.subjects_of(kube.args):
        raise UsageError("you must specify at least one value of user, group or serviceaccount")
    change = partial(setters.add_subjects, args=kube.args)
    return await _change_each(kube, kube.args.words, change, "subjects updated")


_OPTIONS: Final = {
    **FILES,
    **WRITING,
    "selector": SELECTOR,
    "all": SWITCH,
    "local": SWITCH,
    "record": SWITCH,
}
VERB: Final = group(
    "set",
    {
        "env": Verb(
            _env,
            {
                **_OPTIONS,
                **dict.fromkeys(("from", "keys", "prefix"), Option()),
                "containers": Option("c"),
                "env": Option("e"),
                "list": SWITCH,
                "overwrite": SWITCH,
            },
            "kubectl set env TYPE/NAME (KEY=VALUE … | KEY- … | --from=TYPE/NAME | --list)",
        ),
        "image": Verb(_image, _OPTIONS, "kubectl set image TYPE/NAME CONTAINER=IMAGE …"),
        "resources": Verb(
            _resources,
            {**_OPTIONS, "containers": Option("c"), "limits": Option(), "requests": Option()},
            "kubectl set resources TYPE/NAME [--limits=LIMITS] [--requests=REQUESTS]",
        ),
        "selector": Verb(_selector, _OPTIONS, "kubectl set selector service/NAME KEY=VALUE,…"),
        "serviceaccount": Verb(
            _service_account, _OPTIONS, "kubectl set serviceaccount TYPE/NAME SERVICE_ACCOUNT"
        ),
        "subject": Verb(
            _subject,
            {**_OPTIONS, **dict.fromkeys(("user", "group", "serviceaccount"), Option())},
            "kubectl set subject TYPE/NAME [--user=NAME] [--group=NAME] [--serviceaccount=NS:NAME]",
        ),
    },
)
