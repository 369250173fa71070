"""The containers and pods that ``kubectl debug`` creates."""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.patch import mergepatch
from podwire.emulator.userland.shell.commands.kubectl.core.applying import MERGE_KEYS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments


class Profile(NamedTuple):
    """The privileges that a ``--profile`` gives the debug container."""

    # Merged into the container's securityContext.
    security: Object
    # Whether it first removes the securityContext of a copied container.
    resets_security: bool = False
    # For a node: whether the pod shares its namespaces, and has its files at /host.
    shares_node: bool = True
    mounts_node: bool = True


_RESTRICTED: Final = {
    "runAsNonRoot": True,
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}
PROFILES: Final[Mapping[str, Profile]] = {
    "legacy": Profile({}),
    "general": Profile({"capabilities": {"add": ["SYS_PTRACE"]}}),
    "baseline": Profile({}, resets_security=True, shares_node=False, mounts_node=False),
    "restricted": Profile(_RESTRICTED, resets_security=True, shares_node=False, mounts_node=False),
    "netadmin": Profile({"capabilities": {"add": ["NET_ADMIN", "NET_RAW"]}}, mounts_node=False),
    "sysadmin": Profile({"privileged": True}),
}
# The flags that choose what a copy keeps of its original, and their fields.
_KEPT_METADATA: Final = (("keep-labels", "labels"), ("keep-annotations", "annotations"))
_KEPT_PROBES: Final = (
    ("keep-liveness", "livenessProbe"),
    ("keep-readiness", "readinessProbe"),
    ("keep-startup", "startupProbe"),
)
KEEP_FLAGS: Final = (*dict(_KEPT_METADATA), *dict(_KEPT_PROBES), "keep-init-containers")
_FIXED_FIELDS: Final = ("name", "command", "image", "lifecycle", "volumeDevices")


def profile_name(args: Arguments) -> str:
    """Return the name of the chosen profile."""
    return args.text("profile", "general")


def validate(args: Arguments, custom: Object) -> None:
    """Raise UsageError for flags that do not fit; ``custom`` is the content of ``--custom``."""
    images = _pairs(args, "set-image")
    _pairs(args, "env")
    if profile_name(args) not in PROFILES:
        raise UsageError(f"unknown profile: {profile_name(args)}")
    image, container = args.text("image"), args.text("container")
    if args.on("attach") and not image and not container:
        raise UsageError(
            "you must specify --container or create a new container using --image in order to "
            "attach."
        )
    if not args.text("copy-to"):
        for flag in ("replace", "same-node", "set-image"):
            if args.on(flag) or (flag == "set-image" and images):
                raise UsageError(f"--{flag} may only be used with --copy-to.")
        if not image:
            raise UsageError("you must specify --image when not using --copy-to.")
    elif not (image or images or args.rest):
        raise UsageError("you must specify --image, --set-image or command arguments.")
    elif args.rest and not container and not image:
        raise UsageError(
            "you must specify an existing container or a new image when specifying args."
        )
    if image:
        _validate_image(image, "")
    if not args.words and not args.all("filename"):
        raise UsageError("NAME or filename is required for debug")
    if args.words and args.all("filename"):
        raise UsageError("resource/name arguments cannot be provided when a path is specified")
    if (policy := args.text("image-pull-policy")) not in ("", "Always", "IfNotPresent", "Never"):
        raise UsageError(f"invalid image pull policy: {policy}")
    for name, each in images.items():
        _validate_image(each, f' for container "{name}"')
    if args.text("target") and args.text("copy-to"):
        raise UsageError("--target is incompatible with --copy-to. Use --share-processes instead.")
    if args.on("tty") and not args.on("stdin"):
        raise UsageError("-i/--stdin is required for containers with -t/--tty=true")
    if any(custom.get(field) for field in _FIXED_FIELDS):
        raise UsageError(
            "name, command, image, lifecycle and volume devices are not modifiable via custom "
            "profile"
        )


def _validate_image(image: str, where: str) -> None:
    try:
        Reference.parse(image)
    except UsageError:
        raise UsageError(f'invalid image name "{image}"{where}: invalid reference format') from None


def _pairs(args: Arguments, flag: str) -> dict[str, str]:
    """Read ``KEY=VALUE,…``; the value of a single pair may contain commas."""
    found = {}
    for text in args.options.get(flag, ()):
        for pair in [text] if text.count("=") == 1 else text.split(","):
            key, equals, value = pair.partition("=")
            if not equals:
                raise UsageError(
                    f'invalid argument "{text}" for "--{flag}" flag: {pair} must be formatted as '
                    "key=value\nSee 'kubectl debug --help' for usage."
                )
            found[key] = value
    return found


def unused_flags(args: Arguments, *, for_node: bool) -> list[str]:
    """Return the given flags that have no effect on this target."""
    unused = ["target", "copy-to", "set-image", "replace", "same-node"] if for_node else []
    if for_node or not args.text("copy-to"):
        unused += ["share-processes", *KEEP_FLAGS]
    elif profile_name(args) == "legacy":
        unused += KEEP_FLAGS
    return [flag for flag in unused if flag in args.options]


def ephemeral_container(args: Arguments, name: str, custom: Object) -> Object:
    """Return the container to add to a running pod."""
    container = _configured(args, {"name": name}, PROFILES[profile_name(args)])
    if target := args.text("target"):
        container["targetContainerName"] = target
    return _customized(container, custom)


def node_pod(args: Arguments, name: str, node: str, custom: Object) -> Object:
    """Return the pod that debugs a node."""
    profile = PROFILES[profile_name(args)]
    if profile_name(args) == "general":
        profile = profile._replace(security={})
    container = _configured(args, {"name": args.text("container") or "debugger"}, profile)
    spec: Object = {
        "nodeName": node,
        "restartPolicy": "Never",
        "tolerations": [{"operator": "Exists"}],
    }
    if profile.shares_node:
        spec |= dict.fromkeys(("hostNetwork", "hostPID", "hostIPC"), True)
    if profile.mounts_node:
        spec["volumes"] = [{"name": "host-root", "hostPath": {"path": "/"}}]
        container["volumeMounts"] = [{"name": "host-root", "mountPath": "/host"}]
    spec["containers"] = [_customized(container, custom)]
    metadata = {"name": name, "labels": {"app.kubernetes.io/managed-by": "kubectl-debug"}}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def pod_copy(args: Arguments, pod: Object, name: str, custom: Object) -> tuple[Object, str]:
    """Return a pod's copy and the name of its debug container; raises UsageError.

    The container ``name`` is changed, or added if there is an ``--image``.  A copy that only has
    other images has no debug container.
    """
    spec = copy.deepcopy(pod["spec"])
    spec.pop("ephemeralContainers", None)
    metadata = {key: pod["metadata"].get(key) for key in ("namespace", "labels", "annotations")}
    metadata["name"] = args.text("copy-to")
    copied = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    if not args.on("same-node"):
        spec.pop("nodeName", None)
    if "share-processes" in args.options:
        spec["shareProcessNamespace"] = args.on("share-processes")
    images = _pairs(args, "set-image")
    for each in spec["containers"]:
        each["image"] = images.get(each["name"]) or images.get("*") or each["image"]
    containers = (*spec["containers"], *items(spec, "initContainers"))
    container = next((each for each in containers if each["name"] == name), None)
    if container is None:
        if not args.text("image"):
            if images:
                return copied, ""
            raise UsageError("you must specify image when creating new container")
        spec["containers"].append(container := {"name": name})
    _customized(_configured(args, container, PROFILES[profile_name(args)]), custom)
    if profile_name(args) == "legacy":
        del metadata["labels"]
    else:
        spec.setdefault("shareProcessNamespace", True)
        _remove_unwanted(args, copied)
    return copied, name


def _remove_unwanted(args: Arguments, pod: Object) -> None:
    """Remove what would send traffic to a copy, or restart its containers."""
    for flag, field in _KEPT_METADATA:
        if not args.on(flag):
            del pod["metadata"][field]
    if not args.on("keep-init-containers", default=True):
        pod["spec"].pop("initContainers", None)
    for container in pod["spec"]["containers"]:
        for flag, field in _KEPT_PROBES:
            if not args.on(flag):
                container.pop(field, None)


def _configured(args: Arguments, container: Object, profile: Profile) -> Object:
    """Apply the flags and a profile to a container, and return it."""
    if args.rest:
        container.pop("args", None)
    wanted: Object = {
        "image": args.text("image"),
        "imagePullPolicy": args.text("image-pull-policy"),
        "args" if args.on("arguments-only") else "command": args.rest,
        "env": [{"name": name, "value": value} for name, value in _pairs(args, "env").items()],
    }
    for field in ("stdin", "tty"):
        container.pop(field, None)
        wanted[field] = args.on(field)
    container |= {field: value for field, value in wanted.items() if value}
    before = container.pop("securityContext", {})
    before = {} if profile.resets_security else before
    if security := mergepatch.apply(copy.deepcopy(before), copy.deepcopy(profile.security)):
        container["securityContext"] = security
    if added := dig(profile.security, "capabilities", "add"):
        security["capabilities"]["add"] = [*items(before, "capabilities", "add"), *added]
    return container


def _customized(container: Object, custom: Object) -> Object:
    """Merge a partial container into a container, and return it."""
    for field, value in custom.items():
        before = container.get(field)
        if field in MERGE_KEYS and isinstance(before, list) and isinstance(value, list):
            key = MERGE_KEYS[field][0]
            replaced = [dig(each, key) for each in value]
            container[field] = value + [each for each in before if each[key] not in replaced]
        elif value is not None and field not in _FIXED_FIELDS:
            container[field] = mergepatch.apply(before, value)
    return container


def lacks_root(pod: Object, container: Object) -> bool:
    """Return whether a container gets privileges that the pod's user may be unable to use."""
    security = container.get("securityContext") or {}
    return bool(
        dig(pod, "spec", "securityContext", "runAsUser")
        and security.get("runAsUser") != 0
        and (security.get("privileged") or dig(security, "capabilities", "add"))
    )
