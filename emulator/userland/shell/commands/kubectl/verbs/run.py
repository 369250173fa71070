"""kubectl run: a pod, or in old releases a Deployment."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.shell.commands.kubectl.core import generators as made
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find, of_object
from podwire.emulator.userland.shell.commands.kubectl.streams import NoStreamError, attach
from podwire.emulator.userland.shell.commands.kubectl.verbs.create import send
from podwire.emulator.userland.shell.commands.kubectl.verbs.debugging.logs import print_log
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import OUTPUT, SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

POLL_S: Final = 0.05
# kubectl's default of --pod-running-timeout.
RUNNING_TIMEOUT_S: Final = 60.0


async def run(kube: Session) -> int:
    """Create what runs an image; with ``-i`` stay with it."""
    args, kinds = kube.args, await kube.kinds()
    obj = made.run(args, makes_workloads=not kube.release.is_current)
    kind = of_object(kinds, obj, "run")
    stays = args.on("stdin") or args.on("attach")
    if stays and kube.dry_run:
        raise UsageError(
            "--dry-run=[server|client] can't be used with attached containers options "
            "(--attach, --stdin, or --tty)"
        )
    if not stays:
        await send(kube, kind, obj, "created")
        if args.on("expose"):
            await send(kube, find(kinds, "services"), made.exposed(args, obj), "created")
        return 0
    obj["metadata"]["namespace"] = kube.namespace
    pod = await kube.request("POST", kind.resource.path(kube.namespace), body=obj)
    if kind.resource != PODS:
        pod = await _first_pod(kube, obj)
    container, name = obj["metadata"]["name"], pod["metadata"]["name"]
    pod_path = PODS.path(kube.namespace, name)
    try:
        if await _until_running(kube, pod_path):
            if args.on("tty"):
                kube.ctx.err("If you don't see a command prompt, try pressing enter.\n")
                await kube.ctx.stderr.drain()
            try:
                status = await attach(kube, f"{pod_path}/attach", [], container)
            except NoStreamError:
                # It exited just now.
                await print_log(kube, pod, container, {})
                return _exit_code(await kube.request("GET", pod_path))
            if kind.resource != PODS and not args.on("rm"):
                kube.ctx.out(
                    f"Session ended, resume using 'kubectl attach {name} -c {container} -i -t' "
                    "command when the pod is running\n"
                )
            if kube.has_output or args.on("tty"):
                return status
        # It exited before a client could attach.
        await print_log(kube, pod, container, {})
        return _exit_code(await kube.request("GET", pod_path))
    finally:
        if args.on("rm"):
            path = kind.resource.path(kube.namespace, container)
            grace = {"gracePeriodSeconds": 0} if kind.resource == PODS else {}
            body = {"propagationPolicy": "Background", **grace}
            await kube.request("DELETE", path, body=body)
            kube.ctx.out(kube.release.deleted(kind.shown, container, kube.namespace))


async def _first_pod(kube: Session, workload: Object) -> Object:
    """The pod that a new workload makes."""
    selector = format_labels(workload["metadata"]["labels"])
    try:
        async with asyncio.timeout(RUNNING_TIMEOUT_S):
            while True:
                if pods := await kube.list_objects(PODS, kube.namespace, labels=selector):
                    return pods[0]
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise UsageError("timed out waiting for the condition") from None


def _exit_code(pod: Object) -> int:
    for status in (pod.get("status") or {}).get("containerStatuses") or ():
        return int(((status.get("state") or {}).get("terminated") or {}).get("exitCode") or 0)
    return 0


async def _until_running(kube: Session, path: str) -> bool:
    """Wait until the pod's container runs or has exited; returns whether it runs."""
    try:
        async with asyncio.timeout(RUNNING_TIMEOUT_S):
            while True:
                pod = await kube.request("GET", path)
                phase = (pod.get("status") or {}).get("phase")
                if phase != "Pending":
                    return bool(phase == "Running")
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise UsageError("timed out waiting for the condition") from None


VERB: Final = Verb(
    run,
    {
        **made.EXPOSE,
        "image": Option(),
        "replicas": Option("r"),
        "restart": Option(),
        "env": Option(),
        "command": SWITCH,
        "generator": Option(),
        "schedule": Option(),
        "expose": SWITCH,
        "attach": SWITCH,
        "rm": SWITCH,
        "stdin": Option("i", switch=True),
        "tty": Option("t", switch=True),
        "dry-run": Option(alone="client"),
        "output": OUTPUT,
    },
    "kubectl run NAME --image=IMAGE [--port=PORT] [--env=KEY=VALUE] [options] [-- ARGUMENT …]",
)
