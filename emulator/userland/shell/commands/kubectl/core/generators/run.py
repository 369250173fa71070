"""Generates the pod of ``kubectl run``, or the workload that old releases create."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    new_object,
    non_empty,
    parse_pairs,
    parse_port,
    require,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments

# What the generators of old releases made, by the beginnings of their names.
_GENERATED: Final = {
    "run-pod/": "Pod",
    "run/": "ReplicationController",
    "deployment/": "Deployment",
    "job/": "Job",
    "cronjob/": "CronJob",
}
# What they made without one, by the pod's policy.
_RESTARTED: Final = {"Always": "Deployment", "OnFailure": "Job", "Never": "Pod"}
_PULL_POLICIES: Final = ("", "Always", "IfNotPresent", "Never")


def run(args: Arguments, *, makes_workloads: bool) -> Object:
    """Return what ``kubectl run`` creates: a pod, or with old releases also a workload."""
    require(args, "image")
    if not args.words:
        raise UsageError("NAME is required for run\nSee 'kubectl run -h' for help and examples")
    name, restart = args.words[0], args.text("restart") or "Always"
    if restart not in _RESTARTED:
        raise UsageError(
            f"invalid restart policy: {restart}, valid values are: {', '.join(_RESTARTED)}"
        )
    labels = parse_pairs(args.all("labels")) or {"run": name}
    spec: Object = {"containers": [_container(args)]}
    obj = _workload(args, name, labels, spec) if makes_workloads else None
    if obj is None:
        spec |= {"dnsPolicy": "ClusterFirst", "restartPolicy": restart}
        obj = new_object("v1", "Pod", name, spec=spec)
    annotations = parse_pairs(args.options.get("annotations", ()), "invalid annotation format: {}")
    obj["metadata"] |= non_empty(labels=labels, annotations=annotations)
    return obj


def _container(args: Arguments) -> Object:
    """Return the container.  All words after the name are its arguments, with or without ``--``."""
    name, *words = args.words + (args.rest or [])
    if args.text("image-pull-policy") not in _PULL_POLICIES:
        raise UsageError(f"invalid image pull policy: {args.text('image-pull-policy')}")
    variables = parse_pairs(args.options.get("env", ()), "invalid env: {}")
    container = non_empty(
        name=name,
        image=args.text("image"),
        imagePullPolicy=args.text("image-pull-policy"),
        command=args.on("command") and words,
        args=not args.on("command") and words,
        ports=[{"containerPort": parse_port(each)} for each in args.all("port")],
        env=[non_empty(name=key, value=value) for key, value in variables.items()],
        stdin=args.on("stdin"),
        stdinOnce=args.on("stdin") and not args.on("leave-stdin-open"),
        tty=args.on("tty"),
        securityContext=args.on("privileged") and {"privileged": True},
    )
    return container | {"resources": {}}


def _workload(args: Arguments, name: str, labels: dict[str, str], spec: Object) -> Object | None:
    """Return the workload around the pod, or None for a bare pod; raise UsageError."""
    restart, generator = args.text("restart"), args.text("generator")
    schedule = args.text("schedule")
    if generator:
        kind = next((kind for start, kind in _GENERATED.items() if generator.startswith(start)), "")
        if not kind:
            raise UsageError(f'generator "{generator}" not found')
    else:
        kind = "CronJob" if schedule else _RESTARTED[restart or "Always"]
    template: Object = {"metadata": {"labels": labels}, "spec": spec}
    many = {"replicas": args.number("replicas", 1), "template": template}
    match kind:
        case "Pod":
            return None
        case "ReplicationController":
            return new_object("v1", kind, name, spec={**many, "selector": labels})
        case "Deployment":
            selector = {"matchLabels": labels}
            return new_object(
                "apps/v1", kind, name, spec={**many, "selector": selector, "strategy": {}}
            )
    spec["restartPolicy"] = restart or "OnFailure"
    job = {"template": template}
    if kind == "Job":
        return new_object("batch/v1", kind, name, spec=job)
    return new_object(
        "batch/v1", kind, name, spec={"schedule": schedule, "jobTemplate": {"spec": job}}
    )
