"""kubectl run: a pod, or in old releases a Deployment."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.shell.commands.kubectl.core.generators.run import run as generate
from podwire.emulator.userland.shell.commands.kubectl.core.generators.services import (
    EXPOSE_OPTIONS,
    exposed,
)
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find, of_object
from podwire.emulator.userland.shell.commands.kubectl.core.patches import (
    OVERRIDE_OPTIONS,
    with_overrides,
)
from podwire.emulator.userland.shell.commands.kubectl.streams import NoStreamError, attach
from podwire.emulator.userland.shell.commands.kubectl.verbs.debugging.logs import print_log
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import CREATING, SWITCH, Verb
from podwire.emulator.userland.shell.commands.kubectl.writes import create_object, send_generated

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

POLL_S: Final = 0.05
# kubectl's default of --pod-running-timeout.
RUNNING_TIMEOUT_S: Final = 60.0


async def run(kube: Session) -> int:
    """Create what runs an image; with ``-i`` stay with it."""
    args = kube.args
    generated = generate(args, makes_workloads=not kube.release.is_current)
    obj = with_overrides(generated, args)
    kind = of_object(await kube.kinds(), obj, "run")
    stays = args.on("attach", default=args.on("stdin"))
    if stays and kube.dry_run:
        raise UsageError(
            "--dry-run=[server|client] can't be used with attached containers options "
            "(--attach, --stdin, or --tty)"
        )
    service = _service(kube, generated) if args.on("expose") else None
    if not stays:
        await send_generated(kube, obj, "created")
        if service is not None:
            await send_generated(kube, service, "created")
        return 0
    pod = await create_object(kube, kind, obj)
    created = [(kind, pod)]
    try:
        if service is not None:
            services = find(await kube.kinds(), "services")
            created.append((services, await create_object(kube, services, service)))
        return await _stay_attached(kube, kind, pod)
    finally:
        for each_kind, each in created if args.on("rm") else ():
            await _remove(kube, each_kind, each)


def _service(kube: Session, obj: Object) -> Object:
    """Return the Service of ``--expose``."""
    if not kube.args.text("port"):
        raise UsageError("--port must be set when exposing a service")
    service = exposed(kube.args, obj)
    if kube.release.is_current and not kube.args.text("labels"):
        del service["metadata"]["labels"]
    return service


async def _remove(kube: Session, kind: Kind, obj: Object) -> None:
    grace = {"gracePeriodSeconds": 0} if kind.resource == PODS else {}
    body = {"propagationPolicy": "Background", **grace}
    await kube.request("DELETE", kind.path_of(obj), body=body)
    if not kube.args.on("quiet"):
        metadata = obj["metadata"]
        kube.ctx.out(kube.release.deleted(kind.shown, metadata["name"], metadata["namespace"]))


async def _stay_attached(kube: Session, kind: Kind, obj: Object) -> int:
    """Attach to the first container of a new pod or workload; return its exit code."""
    args = kube.args
    pod = obj if kind.resource == PODS else await _first_pod(kube, obj)
    container, name = pod["spec"]["containers"][0]["name"], pod["metadata"]["name"]
    pod_path = PODS.path(pod["metadata"]["namespace"], name)
    if await _until_running(kube, pod_path):
        if args.on("tty") and not args.on("quiet"):
            kube.ctx.err("If you don't see a command prompt, try pressing enter.\n")
            await kube.ctx.stderr.drain()
        try:
            status = await attach(kube, f"{pod_path}/attach", [], container)
        except NoStreamError:
            # It exited just now.
            await print_log(kube, pod, container, {})
            return _exit_code(await kube.request("GET", pod_path))
        if kind.resource != PODS and not args.on("rm") and not args.on("quiet"):
            kube.ctx.out(
                f"Session ended, resume using 'kubectl attach {name} -c {container} -i -t' "
                "command when the pod is running\n"
            )
        if kube.has_output or args.on("tty"):
            return status
    # It exited before a client could attach.
    await print_log(kube, pod, container, {})
    return _exit_code(await kube.request("GET", pod_path))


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
        **EXPOSE_OPTIONS,
        **OVERRIDE_OPTIONS,
        **CREATING,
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
        "leave-stdin-open": SWITCH,
        "quiet": Option("q", switch=True),
        "annotations": Option(),
        "image-pull-policy": Option(),
        "privileged": SWITCH,
    },
    "kubectl run NAME --image=IMAGE [--port=PORT] [--env=KEY=VALUE] [options] [-- ARGUMENT …]",
)
