"""kubectl logs."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.shell.commands.kubectl.podnames import (
    container_of,
    pod_named,
)
from podwire.emulator.userland.shell.commands.kubectl.session import lines_of
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import SELECTOR, SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

# With labels, kubectl prints only the last lines of each pod.
TAIL_OF_MANY: Final = "10"
# The default of --max-log-requests.
MAX_FOLLOWED: Final = 5


async def logs(kube: Session) -> int:
    """Print the logs of a pod, of one pod of a workload, or of all with some labels."""
    args = kube.args
    params = _parameters(kube)
    if selector := ",".join(args.all("selector")):
        if args.words:
            raise UsageError(f"only a selector (-l) or a POD name is allowed\n{kube.see_help}")
        if "tail" not in args.options:
            params["tailLines"] = TAIL_OF_MANY
        pods = await kube.list_objects(PODS, kube.namespace, labels=selector)
        if not pods:
            kube.ctx.err(f"No resources found in {kube.namespace} namespace.\n")
        await _print_logs(
            kube, [(pod, name) for pod in pods for name in _containers(kube, pod)], params
        )
        return 0
    if not args.words:
        raise UsageError(
            "expected 'logs [-f] [-p] (POD | TYPE/NAME) [-c CONTAINER]'.\nPOD or TYPE/NAME is a "
            "required argument for the logs command\nSee 'kubectl logs -h' for help and examples"
        )
    name, *more = args.words
    try:
        pod, count = await pod_named(kube, name)
    except ApiError as error:
        if not (kube.release.is_current and error.is_not_found):
            raise
        where = f'in namespace "{kube.namespace}"'
        raise UsageError(f"error from server ({error.reason}): {error.message} {where}") from None
    if count > 1:
        kube.ctx.err(f"Found {count} pods, using pod/{pod['metadata']['name']}\n")
    await _print_logs(kube, [(pod, name) for name in more or _containers(kube, pod)], params)
    return 0


def _containers(kube: Session, pod: Object) -> list[str]:
    """Return the names of the containers whose logs are requested."""
    args = kube.args
    # Old releases have no default container for pods that labels select.
    has_no_default = args.text("selector") and not kube.release.is_current
    if args.on("all-containers") or (has_no_default and not args.text("container")):
        fields = ("initContainers", "containers", "ephemeralContainers")
        return [each["name"] for field in fields for each in pod["spec"].get(field) or ()]
    return [container_of(kube, pod)]


async def _print_logs(
    kube: Session, sources: list[tuple[Object, str]], params: dict[str, str]
) -> None:
    """Print the logs of containers one after another, or with ``--follow`` concurrently."""
    if not kube.args.on("follow") or len(sources) < 2:
        for pod, container in sources:
            await print_log(kube, pod, container, params)
        return
    limit = kube.args.number("max-log-requests", MAX_FOLLOWED)
    if len(sources) > limit:
        raise UsageError(
            f"you are attempting to follow {len(sources)} log streams, but maximum allowed "
            f"concurrency is {limit}, use --max-log-requests to increase the limit"
        )
    try:
        async with asyncio.TaskGroup() as group:
            for pod, container in sources:
                group.create_task(print_log(kube, pod, container, params, by_line=True))
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


def _parameters(kube: Session) -> dict[str, str]:
    args = kube.args
    params = {name: "true" for name in ("follow", "previous", "timestamps") if args.on(name)}
    if (tail := args.number("tail", -1)) >= 0:
        params["tailLines"] = str(tail)
    if seconds := args.duration_s("since", 0):
        params["sinceSeconds"] = str(max(1, round(seconds)))
    if limit := args.number("limit-bytes", 0):
        params["limitBytes"] = str(limit)
    if moment := args.text("since-time"):
        params["sinceTime"] = moment
    return params


async def print_log(
    kube: Session, pod: Object, container: str, params: dict[str, str], *, by_line: bool = False
) -> None:
    """Print the log of one container, ``by_line`` if others print too; raise ApiError."""
    metadata = pod["metadata"]
    path = PODS.path(metadata["namespace"], metadata["name"], "log")
    chosen = {**params, "container": container}
    prefix = f"[pod/{metadata['name']}/{container}] " if kube.args.on("prefix") else ""
    async with kube.client.stream(path, params=chosen) as content:
        if prefix or by_line:
            async for line in lines_of(content):
                kube.ctx.out(f"{prefix}{line.decode('utf-8', 'replace')}\n")
                await kube.ctx.stdout.drain()
            return
        async for data in content.iter_any():
            kube.ctx.stdout.write(data)
            await kube.ctx.stdout.drain()


VERB: Final = Verb(
    logs,
    {
        "follow": Option("f", switch=True),
        "previous": Option("p", switch=True),
        "container": Option("c"),
        "tail": Option(),
        "limit-bytes": Option(),
        "max-log-requests": Option(),
        "since": Option(),
        "since-time": Option(),
        "timestamps": SWITCH,
        "all-containers": SWITCH,
        "prefix": SWITCH,
        "selector": SELECTOR,
    },
    "kubectl logs [-f] [-p] (POD | TYPE/NAME | -l LABEL) [-c CONTAINER] [options]",
)
