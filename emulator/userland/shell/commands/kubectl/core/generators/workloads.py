"""Generates Deployments, Jobs and CronJobs."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    Generator,
    new_object,
    non_empty,
    require,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments
    from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import Request


def _container_name(request: Request, image: str) -> str:
    """Return ``rng`` for ``training/rng:1.0``; a name that had to be changed gets a suffix."""
    name = image.rpartition("/")[2].partition("@")[0].partition(":")[0]
    valid = re.sub(r"[_.]", "-", name)
    return name if valid == name else request.unique_name(f"{valid}-")


def _container(name: str, image: str, args: Arguments) -> Object:
    return {"name": name, "image": image, "resources": {}, **non_empty(command=args.rest)}


def _deployment(request: Request) -> Object:
    args = request.args
    require(args, "image")
    images = args.all("image")
    if len(images) > 1 and args.rest:
        raise UsageError("cannot specify multiple --image options and command")
    containers = [_container(_container_name(request, image), image, args) for image in images]
    if (port := args.number("port", 0)) > 0:
        containers[0]["ports"] = [{"containerPort": port}]
    labels = {"app": request.name}
    spec = {
        "replicas": args.number("replicas", 1),
        "selector": {"matchLabels": labels},
        "strategy": {},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": containers}},
    }
    deployment = new_object("apps/v1", "Deployment", request.name, spec=spec)
    deployment["metadata"]["labels"] = labels
    return deployment


def _job_spec(request: Request, restart_policy: str) -> Object:
    container = _container(request.name, request.args.text("image"), request.args)
    pod = {"containers": [container], "restartPolicy": restart_policy}
    return {"template": {"metadata": {}, "spec": pod}}


def _job(request: Request) -> Object:
    if not request.args.text("image") or request.args.text("from"):
        raise UsageError("either --image or --from must be specified")
    return new_object("batch/v1", "Job", request.name, spec=_job_spec(request, "Never"))


def job_from(name: str, cron_job: Object) -> Object:
    """Return a Job that runs a CronJob's template once."""
    template = cron_job["spec"]["jobTemplate"]
    owner = {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "name": cron_job["metadata"]["name"],
        "uid": cron_job["metadata"]["uid"],
        "controller": True,
    }
    annotations = dig(template, "metadata", "annotations") or {}
    job = new_object("batch/v1", "Job", name, spec=template["spec"])
    job["metadata"] |= non_empty(
        annotations={"cronjob.kubernetes.io/instantiate": "manual", **annotations},
        labels=dig(template, "metadata", "labels"),
        ownerReferences=[owner],
    )
    return job


def _cron_job(request: Request) -> Object:
    args = request.args
    require(args, "image", "schedule")
    job = _job_spec(request, args.text("restart") or "OnFailure")
    spec = {
        "schedule": args.text("schedule"),
        "jobTemplate": {"metadata": {"name": request.name}, "spec": job},
    }
    return new_object("batch/v1", "CronJob", request.name, spec=spec)


DEPLOYMENT: Final = Generator(
    _deployment,
    {"image": Option(), "replicas": Option("r"), "port": Option()},
    "--image=IMAGE [--replicas=COUNT] [--port=PORT] [-- COMMAND …]",
    takes_command=True,
)
JOB: Final = Generator(
    _job,
    {"image": Option(), "from": Option()},
    "(--image=IMAGE [-- COMMAND …] | --from=cronjob/NAME)",
    takes_command=True,
)
CRON_JOB: Final = Generator(
    _cron_job,
    {"image": Option(), "schedule": Option(), "restart": Option()},
    "--image=IMAGE --schedule=SCHEDULE [-- COMMAND …]",
    takes_command=True,
)
