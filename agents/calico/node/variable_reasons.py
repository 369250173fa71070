"""Explains what the variables of calico-node fail to do, or break (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.calico.node.environment import (
    FELIX_FIELDS,
    POOL_FIELDS,
    pool_variable,
    text_of,
)
from podwire.agents.calico.node.misconfigurations import patch_command
from podwire.agents.calico.node.startup import default_pool
from podwire.agents.calico.resources.kinds import name_of, spec_of
from podwire.agents.calico.resources.net import version_of
from podwire.agents.calico.resources.validation.pool import default_pool_spec
from podwire.agents.pod_network.installations import NOT_APPLIED
from podwire.emulator.host.control.reasons import Reason

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.agents.calico.node.replica import Loss
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.settings import FirstPool


def unused_variables(
    wanted: Iterable[FirstPool], env: Mapping[str, str], pools: Sequence[Resource]
) -> Iterator[Reason]:
    """Describe the variables of a pool that was not created, because ``pools`` exist.

    They are compared with the most similar pool of their IP family.
    """
    for first in wanted:
        version, spec = first.cidr.version, _spec(default_pool(first))
        fields = [field for field in POOL_FIELDS if env.get(pool_variable(version, field))]
        differences = {
            name_of(pool): {x: _spec(pool)[x] for x in fields if _spec(pool)[x] != spec[x]}
            for pool in pools
            if version_of(spec_of(pool)["cidr"]) == version
        }
        if not differences or not all(differences.values()):
            continue
        name = min(differences, key=lambda x: ("cidr" in differences[x], len(differences[x])))
        names = [pool_variable(version, field) for field in differences[name]]
        given = ", ".join(f"{each}={env[each]}" for each in names)
        stored = ", ".join(f"{field} {text_of(x)}" for field, x in differences[name].items())
        if differences[name].keys() & {"cidr", "blockSize"}:
            remedy = "To apply it, delete the pool, then restart calico-node and recreate the pods"
            command = "podwire", "calicoctl", "delete", "ippool", *differences
        else:
            remedy = "To apply it, edit the pool"
            command = patch_command("ippool", name, **{x: spec[x] for x in differences[name]})
        cause = (
            f"Setting {given} has no effect: calico-node creates a pool only if none exists, and "
            f"IPPool {name} has {stored}."
        )
        yield Reason(NOT_APPLIED, cause, remedy, [command])


def _spec(pool: Resource) -> dict[str, object]:
    spec = {"natOutgoing": False, "disableBGPExport": False, **spec_of(pool)}
    default_pool_spec(spec)
    return spec


def felix_variable(field: str, value: object, loss: Loss) -> Reason:
    """Name the variable for a field of felix as the cause of a loss."""
    name = next(name for name, each in FELIX_FIELDS.items() if each == field)
    setting = f"an invalid or unset {name}" if value is None else f"{name}={text_of(value)}"
    command = "kubectl", "-n", "kube-system", "set", "env", "daemonset/calico-node", f"{name}-"
    return Reason(
        loss.kind,
        f"DaemonSet calico-node has {setting}, which overrides {field} of every "
        f"FelixConfiguration, so {loss.consequence}.",
        "Remove that variable",
        (command,),
        loss.effect,
        ("DaemonSet", "calico-node", "kube-system"),
    )
