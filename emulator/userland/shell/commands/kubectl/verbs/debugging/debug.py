"""kubectl debug: an ephemeral container in a pod, a changed copy of a pod, or a pod on a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.names import generate_name
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.responses import watch_event
from podwire.emulator.kube.client.rest import PATCH_TYPES
from podwire.emulator.userland.shell.commands.kubectl.core import debugging
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.session import lines_of
from podwire.emulator.userland.shell.commands.kubectl.streams import NoStreamError, attach
from podwire.emulator.userland.shell.commands.kubectl.verbs.debugging.logs import print_log
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import SWITCH, Verb

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

LEGACY_NOTICE: Final = (
    "--profile=legacy is deprecated and planned to be removed in v1.39. It is recommended to "
    'specify other profile, for example "--profile=general".\n'
)
NON_ROOT_WARNING: Final = (
    "Warning: Non-root user is configured for the entire target Pod, and some capabilities granted "
    'by debug profile may not work. Please consider using "--custom" with a custom profile that '
    'specifies "securityContext.runAsUser: 0".\n'
)
ATTACH_NOTICE: Final = (
    "All commands and output from this session will be recorded in container logs, including "
    "credentials and sensitive information passed through the command prompt.\n"
    "If you don't see a command prompt, try pressing enter.\n"
)
_STATUSES: Final = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")


async def debug(kube: Session) -> int:
    """Start a debug container for each target; with ``-i`` or ``--attach``, attach to it."""
    args = kube.args
    custom = _read_custom_profile(kube)
    debugging.validate(args, custom)
    if target := args.text("target"):
        _inform(
            kube,
            f'Targeting container "{target}". If you don\'t see processes from this container it '
            "may be because the container runtime doesn't support this feature.",
        )
    if debugging.profile_name(args) == "legacy":
        kube.ctx.err(LEGACY_NOTICE)
    names = [word if "/" in word else f"pods/{word}" for word in args.words]
    for kind, obj in await read_selected(kube, names):
        resource = kind.resource
        if resource.group or resource.kind not in ("Pod", "Node"):
            name = f"{resource.group}/{resource.version}, Kind={resource.kind}"
            raise UsageError(f'"{name}" not supported by debug')
        for flag in debugging.unused_flags(args, for_node=resource.kind == "Node"):
            kube.ctx.err(f"Warning: --{flag} has no effect here in Podwire's built-in kubectl\n")
        if resource.kind == "Node":
            pod, container = await _create_on_node(kube, name_of(obj), custom)
        elif args.text("copy-to"):
            pod, container = await _create_copy(kube, obj, custom)
        else:
            pod, container = await _add_ephemeral(kube, obj, custom)
        if container and args.on("attach", default=args.on("stdin")):
            await _attach(kube, pod, container)
    return 0


def _inform(kube: Session, text: str) -> None:
    if not kube.args.on("quiet"):
        kube.ctx.out(f"{text}\n")


def _read_custom_profile(kube: Session) -> Object:
    if not (name := kube.args.text("custom")):
        return {}
    try:
        data = kube.ctx.files.read(kube.ctx.path(name))
    except OSError as error:
        raise UsageError(
            f"must pass a container spec json file for custom profile: open {name}: "
            f"{str(error.strerror).lower()}"
        ) from None
    try:
        match load_yaml(data.decode("utf-8", "replace")):
            case [dict() as custom]:
                return custom
        problem = "expected one mapping"
    except UsageError as error:
        problem = str(error)
    raise UsageError(f"{name} does not contain a valid container spec: {problem}")


def _container_name(kube: Session) -> str:
    """Return the name of ``--container``, or generate one for ``--image``."""
    name = kube.args.text("container")
    if not name and kube.args.text("image"):
        name = generate_name("debugger-", kube.ctx.rng)
        _inform(kube, f"Defaulting debug container name to {name}.")
    return name


async def _add_ephemeral(kube: Session, pod: Object, custom: Object) -> tuple[Object, str]:
    name = _container_name(kube)
    # The server would accept an equal container, and start nothing.
    if _is_ephemeral(pod, name):
        raise UsageError(
            f'pod "{name_of(pod)}" already has the ephemeral container "{name}", which cannot be '
            "changed or restarted; choose another name"
        )
    container = debugging.ephemeral_container(kube.args, name, custom)
    if debugging.lacks_root(pod, container):
        kube.ctx.err(NON_ROOT_WARNING)
    path = PODS.path(pod["metadata"]["namespace"], name_of(pod), "ephemeralcontainers")
    patch = {"spec": {"ephemeralContainers": [container]}}
    return await kube.request("PATCH", path, body=patch, content=PATCH_TYPES["strategic"]), name


async def _create_copy(kube: Session, pod: Object, custom: Object) -> tuple[Object, str]:
    copied, name = debugging.pod_copy(kube.args, pod, _container_name(kube), custom)
    for container in copied["spec"]["containers"]:
        if container["name"] == name and debugging.lacks_root(copied, container):
            kube.ctx.err(NON_ROOT_WARNING)
    namespace = pod["metadata"]["namespace"]
    created = await kube.request("POST", PODS.path(namespace), body=copied)
    if kube.args.on("replace"):
        path = PODS.path(namespace, name_of(pod))
        await kube.request("DELETE", path, body={"gracePeriodSeconds": 0})
    return created, name


async def _create_on_node(kube: Session, node: str, custom: Object) -> tuple[Object, str]:
    name = generate_name(f"node-debugger-{node}-", kube.ctx.rng)
    pod = debugging.node_pod(kube.args, name, node, custom)
    container = pod["spec"]["containers"][0]["name"]
    _inform(kube, f"Creating debugging pod {name} with container {container} on node {node}.")
    return await kube.request("POST", PODS.path(kube.namespace), body=pod), container


async def _attach(kube: Session, pod: Object, container: str) -> None:
    """Attach to a container when it has started, or print its log if it has already exited."""
    await kube.ctx.stdout.drain()
    if not await _until_started(kube, pod, container):
        await print_log(kube, pod, container, {})
        return
    if not kube.args.on("quiet"):
        kube.ctx.err(ATTACH_NOTICE)
        await kube.ctx.stderr.drain()
    namespace = pod["metadata"]["namespace"]
    try:
        await attach(kube, PODS.path(namespace, name_of(pod), "attach"), [], container)
    except NoStreamError:  # it has just exited
        await print_log(kube, pod, container, {})
        return
    except ApiError as error:
        kube.ctx.err(
            f"warning: couldn't attach to pod/{name_of(pod)}, falling back to streaming logs: "
            f"{error}\n"
        )
        await print_log(kube, pod, container, {})
        return
    if not kube.has_output:  # it wrote everything before the connection was open
        await print_log(kube, pod, container, {})
    if kube.args.on("tty"):
        command = f"'kubectl attach {name_of(pod)} -c {container} -n {namespace} -i -t'"
        if _is_ephemeral(pod, container):
            _inform(
                kube,
                "Session ended, the ephemeral container will not be restarted but may be "
                f"reattached using {command} if it is still running",
            )
        else:
            _inform(kube, f"Session ended, resume using {command} command")


async def _until_started(kube: Session, pod: Object, container: str) -> bool:
    """Wait without a timeout until a container runs or has exited; return whether it runs."""
    path = PODS.path(pod["metadata"]["namespace"])
    params = {"watch": "true", "fieldSelector": f"metadata.name={name_of(pod)}"}
    reported = ""
    while True:
        async with kube.client.stream(path, params=params) as content:
            async for line in lines_of(content):
                change = watch_event(line, path)
                if change.type == "DELETED":
                    raise ApiError(404, "NotFound", f'pods "{name_of(pod)}" not found')
                state = _state_of(change.object, container)
                if "running" in state or "terminated" in state:
                    return "running" in state
                if (phase := dig(change.object, "status", "phase")) in ("Succeeded", "Failed"):
                    raise UsageError(
                        f"cannot attach a container in a completed pod; current phase is {phase}"
                    )
                message = dig(state, "waiting", "message")
                if message and message != reported and not kube.args.on("quiet"):
                    kube.ctx.err(f"Warning: container {container}: {message}\n")
                    await kube.ctx.stderr.drain()
                    reported = message
        # The server has ended the watch; a new one would not report a deletion in between.
        await kube.request("GET", f"{path}/{name_of(pod)}")


def _is_ephemeral(pod: Object, container: str) -> bool:
    return any(each["name"] == container for each in items(pod, "spec", "ephemeralContainers"))


def _state_of(pod: Object, container: str) -> Object:
    statuses = (each for key in _STATUSES for each in items(pod, "status", key))
    return next((each.get("state") or {} for each in statuses if each["name"] == container), {})


VERB: Final = Verb(
    debug,
    {
        "image": Option(),
        "container": Option("c"),
        "target": Option(),
        "stdin": Option("i", switch=True),
        "tty": Option("t", switch=True),
        "attach": SWITCH,
        "quiet": Option("q", switch=True),
        "profile": Option(),
        "custom": Option(),
        "env": Option(),
        "arguments-only": SWITCH,
        "image-pull-policy": Option(),
        "filename": Option("f"),
        "copy-to": Option(),
        "set-image": Option(),
        "share-processes": SWITCH,
        "same-node": SWITCH,
        "replace": SWITCH,
        **dict.fromkeys(debugging.KEEP_FLAGS, SWITCH),
    },
    "kubectl debug (POD | node/NAME) --image=IMAGE [-it] [options] [-- COMMAND [ARGUMENT …]]",
)
