"""kubectl auth can-i and kubectl auth whoami."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core import access
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import Columns
from podwire.emulator.userland.shell.commands.kubectl.printing import output_format, print_objects
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    PRINTING,
    SWITCH,
    Verb,
    group,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

RESOURCE_VERBS: Final = (
    "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection", "use",
    "bind", "impersonate", "approve", "sign", "escalate", "attest", "*",
)  # fmt: skip
URL_VERBS: Final = ("get", "put", "post", "head", "options", "delete", "patch", "*")
# Rules name these, but no server lists them.
UNLISTED_RESOURCES: Final = ("*", "users", "groups")


async def _review(kube: Session, plural: str, spec: Object | None) -> tuple[Kind, Object]:
    """Send a review, and return its kind and the server's response."""
    kind = find(await kube.kinds(), plural)
    body: Object = {"apiVersion": kind.resource.api_version, "kind": kind.resource.kind}
    if spec is not None:
        body["spec"] = spec
    return kind, await kube.request("POST", kind.resource.path(""), body=body)


async def _can_i(kube: Session) -> int:
    """Print whether the user may do something; return 1 if not."""
    args = kube.args
    if args.on("list"):
        return await _list_rules(kube)
    if len(args.words) != 2:
        raise UsageError(
            "you must specify two arguments: verb resource or verb resource/resourceName.\n"
            "See 'kubectl auth can-i -h' for help and examples."
        )
    verb, target = args.words
    if not target.startswith("/"):
        spec = {"resourceAttributes": {"verb": verb, **await _resource_attributes(kube, target)}}
        is_known = verb in RESOURCE_VERBS or args.on("all-namespaces")
    elif args.text("subresource"):
        raise UsageError("--subresource can not be used with NonResourceURL")
    else:
        spec = {"nonResourceAttributes": {"verb": verb, "path": target}}
        is_known = verb in URL_VERBS
    if not is_known:
        kube.ctx.err(f"Warning: verb '{verb}' is not a known verb\n\n")
    if args.on("no-headers"):
        raise UsageError("--no-headers cannot be set without --list specified")
    _, review = await _review(kube, "selfsubjectaccessreviews", spec)
    status = review["status"]
    if not args.on("quiet"):
        denial = filter(None, ("no", status.get("reason"), status.get("evaluationError")))
        kube.ctx.out("yes\n" if status.get("allowed") else " - ".join(denial) + "\n")
    return 0 if status.get("allowed") else 1


async def _resource_attributes(kube: Session, target: str) -> dict[str, str]:
    """Resolve ``deploy`` or ``jobs.batch/name``; an unknown type draws only a warning."""
    type_name, _, name = target.partition("/")
    attributes = {
        "namespace": kube.namespace,
        "resource": type_name,
        "subresource": kube.args.text("subresource"),
        "name": name,
    }
    kind = next((each for each in await kube.kinds() if each.is_called(type_name)), None)
    if kind is None:
        plural, _, api_group = type_name.lower().partition(".")
        problem = f"the server doesn't have a resource type '{plural}'"
        is_doubtful = type_name.lower() not in UNLISTED_RESOURCES
    else:
        plural, api_group = kind.resource.plural, kind.resource.group
        attributes |= {"resource": plural, "group": api_group}
        problem = f"resource '{plural}' is not namespace scoped"
        is_doubtful = bool(kube.namespace) and not kind.resource.namespaced
    if is_doubtful:
        where = f" in group '{api_group}'" if api_group else ""
        kube.ctx.err(f"Warning: {problem}{where}\n\n")
    return attributes


async def _list_rules(kube: Session) -> int:
    args = kube.args
    if args.words:
        raise UsageError("list option must be specified with no arguments")
    if args.on("quiet") or args.on("all-namespaces") or args.text("subresource"):
        raise UsageError(
            "list option can't be specified with neither quiet, all-namespaces nor subresource "
            "options"
        )
    _, review = await _review(kube, "selfsubjectrulesreviews", {"namespace": kube.namespace})
    status = review["status"]
    if status.get("incomplete"):
        kube.ctx.err(f"Warning: the list may be incomplete: {status.get('evaluationError', '')}\n")
    headings = [] if args.on("no-headers") else [list(access.RULE_HEADINGS)]
    kube.ctx.out(Columns(kube.release.min_width).align(headings + access.rule_rows(status)))
    return 0


async def _whoami(kube: Session) -> int:
    format_ = output_format(kube)
    kind, review = await _review(kube, "selfsubjectreviews", None)
    if format_ == "name":
        raise UsageError("a SelfSubjectReview has no name")
    if format_:
        print_objects(kube, [(kind, review)], is_list=False)
    else:
        rows = access.identity_rows(review["status"]["userInfo"])
        kube.ctx.out(Columns(kube.release.min_width).align(rows))
    return 0


VERB: Final = group(
    "auth",
    {
        "can-i": Verb(
            _can_i,
            {
                "all-namespaces": Option("A", switch=True),
                "quiet": Option("q", switch=True),
                "subresource": Option(),
                "list": SWITCH,
                "no-headers": SWITCH,
            },
            "kubectl auth can-i (VERB (TYPE | TYPE/NAME | URL) | --list) [options]",
        ),
        "whoami": Verb(_whoami, PRINTING, "kubectl auth whoami [-o FORMAT]"),
    },
)
