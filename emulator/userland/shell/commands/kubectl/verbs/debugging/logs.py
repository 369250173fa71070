"""kubectl logs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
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


async def logs(kube: Session) -> int:
    """Print the logs of a pod, of one pod of a workload, or of all with some labels."""
    args = kube.args
    params = _parameters(kube)
    if selector := ",".join(args.all("selector")):
        params.setdefault("tailLines", TAIL_OF_MANY)
        pods = await kube.list_objects(PODS, kube.namespace, labels=selector)
        if not pods:
            kube.ctx.err(f"No resources found in {kube.namespace} namespace.\n")
        for pod in pods:
            names = [each["name"] for each in pod["spec"]["containers"]]
            for container in args.all("container") or names:
                await print_log(kube, pod, container, params)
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
    if args.on("all-containers"):
        names = [each["name"] for each in pod["spec"]["containers"]]
    else:
        names = more or [container_of(kube, pod)]
    for container in names:
        await print_log(kube, pod, container, params)
    return 0


def _parameters(kube: Session) -> dict[str, str]:
    args = kube.args
    params = {name: "true" for name in ("follow", "previous", "timestamps") if args.on(name)}
    if (tail := args.number("tail", -1)) >= 0:
        params["tailLines"] = str(tail)
    if since := args.text("since"):
        seconds = parse_duration_s(since)
        if seconds is None:
            raise UsageError(
                f'invalid argument "{since}" for "--since" flag: time: invalid duration "{since}"'
            )
        params["sinceSeconds"] = str(max(1, round(seconds)))
    if moment := args.text("since-time"):
        params["sinceTime"] = moment
    return params


async def print_log(kube: Session, pod: Object, container: str, params: dict[str, str]) -> None:
    """Print the log of one container; raises ApiError."""
    metadata = pod["metadata"]
    path = PODS.path(metadata["namespace"], metadata["name"], "log")
    chosen = {**params, "container": container}
    prefix = f"[pod/{metadata['name']}/{container}] " if kube.args.on("prefix") else ""
    async with kube.client.stream(path, params=chosen) as content:
        if prefix:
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
        "since": Option(),
        "since-time": Option(),
        "timestamps": SWITCH,
        "all-containers": SWITCH,
        "prefix": SWITCH,
        "selector": SELECTOR,
    },
    "kubectl logs [-f] [-p] (POD | TYPE/NAME | -l LABEL) [-c CONTAINER] [options]",
)
