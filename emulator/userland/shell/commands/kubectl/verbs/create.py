"""kubectl create: the objects of files, or one that a subcommand generates."""

from __future__ import annotations

import math
import posixpath
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery.names import generate_name
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.userland.shell.commands.kubectl.core.failures import describe_api_error
from podwire.emulator.userland.shell.commands.kubectl.core.generators import (
    data,
    ingress,
    policies,
    rbac,
    services,
    workloads,
)
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    Request,
    non_empty,
)
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import find
from podwire.emulator.userland.shell.commands.kubectl.manifests import read_objects
from podwire.emulator.userland.shell.commands.kubectl.objects import read_selected
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import (
    CREATING,
    FILES,
    SWITCH,
    Verb,
    group,
)
from podwire.emulator.userland.shell.commands.kubectl.writes import (
    send,
    send_generated,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import Generator
    from podwire.emulator.userland.shell.commands.kubectl.session import Session


async def create(kube: Session) -> int:
    """Create the objects of files."""
    if not kube.args.options.get("filename"):
        raise UsageError("must specify one of -f and -k")
    status = 0
    for kind, obj, file in await read_objects(kube):
        try:
            await send(kube, kind, obj, "created")
        except ApiError as error:
            kube.ctx.err(describe_api_error(error, f'error when creating "{file}"'))
            status = 1
    return status


def _name(kube: Session, *, takes_command: bool = False) -> str:
    names = kube.args.words if takes_command else [*kube.args.words, *(kube.args.rest or ())]
    if len(names) != 1:
        raise UsageError(f"exactly one NAME is required, got {len(names)}\n{kube.see_help}")
    return names[0]


async def _generate(generator: Generator, kube: Session) -> int:
    """Create the object that the flags describe."""
    name = _name(kube, takes_command=generator.takes_command)
    if kube.args.text("from") and not kube.args.text("image"):
        obj = workloads.job_from(name, await _cron_job(kube))
    else:
        request = Request(
            name,
            kube.args,
            await kube.kinds(),
            kube.read_file,
            partial(_list_files, kube),
            unique_name=partial(generate_name, rng=kube.ctx.rng),
            warn=lambda text: kube.ctx.err(f"Warning: {text}\n"),
        )
        obj = generator.build(request)
    await send_generated(kube, obj, "created")
    return 0


async def _cron_job(kube: Session) -> Object:
    """Read the CronJob of ``create job --from``."""
    if kube.args.rest:
        raise UsageError("cannot specify --from and command")
    found = await read_selected(kube, [kube.args.text("from")])
    if [obj["kind"] for _, obj in found] != ["CronJob"]:
        raise UsageError("--from must name a CronJob: --from=cronjob/NAME")
    return found[0][1]


def _list_files(kube: Session, name: str) -> list[str] | None:
    files, path = kube.ctx.files, kube.ctx.path(name)
    if not files.is_dir(path):
        return None
    return [each for each in files.listdir(path) if not files.is_dir(posixpath.join(path, each))]


async def _token(kube: Session) -> int:
    """Request a token of a ServiceAccount, and print it."""
    seconds = math.ceil(kube.args.duration_s("duration", 0))
    spec = non_empty(audiences=kube.args.options.get("audience"), expirationSeconds=seconds)
    body = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
    accounts = find(await kube.kinds(), "serviceaccounts")
    path = accounts.resource.path(kube.namespace, _name(kube), "token")
    try:
        response = await kube.request("POST", path, body=body)
    except ApiError as error:
        raise UsageError(f"failed to create token: {error.message}") from None
    kube.ctx.out(f"{response['status']['token']}\n")
    return 0


def _subcommands(parent: str, generators: Mapping[str, Generator]) -> dict[str, Verb]:
    return {
        name: Verb(
            partial(_generate, generator),
            {**generator.options, **_OPTIONS},
            f"{parent} {name} NAME {generator.usage}".rstrip(),
        )
        for name, generator in generators.items()
    }


_OPTIONS: Final = {**CREATING, "validate": Option(alone="true"), "record": SWITCH}
_GENERATORS: Final = {
    "clusterrole": rbac.CLUSTER_ROLE,
    "clusterrolebinding": rbac.CLUSTER_ROLE_BINDING,
    "configmap": data.CONFIG_MAP,
    "cronjob": workloads.CRON_JOB,
    "deployment": workloads.DEPLOYMENT,
    "ingress": ingress.INGRESS,
    "job": workloads.JOB,
    "namespace": policies.NAMESPACE,
    "poddisruptionbudget": policies.DISRUPTION_BUDGET,
    "priorityclass": policies.PRIORITY_CLASS,
    "quota": policies.QUOTA,
    "role": rbac.ROLE,
    "rolebinding": rbac.ROLE_BINDING,
    "serviceaccount": rbac.SERVICE_ACCOUNT,
}
VERB: Final = Verb(
    create,
    {**FILES, **_OPTIONS},
    "kubectl create -f FILE | KIND NAME [options]",
    subcommands={
        **_subcommands("kubectl create", _GENERATORS),
        "secret": group("create secret", _subcommands("kubectl create secret", data.SECRETS)),
        "service": group(
            "create service", _subcommands("kubectl create service", services.SERVICES)
        ),
        "token": Verb(
            _token,
            {"audience": Option(), "duration": Option()},
            "kubectl create token SERVICE_ACCOUNT [--audience=AUDIENCE] [--duration=DURATION]",
        ),
    },
)
