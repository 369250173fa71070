"""Compares the pools of an Installation with the cluster's IPPools."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.calico.operator.core.installation import MODES
from podwire.agents.calico.operator.core.kinds import POOLS
from podwire.agents.calico.resources.supplied_pools import is_supplied
from podwire.agents.calico.resources.validation.pool import default_pool_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import dig, name_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

MANAGED_BY: Final = "app.kubernetes.io/managed-by"
OPERATOR: Final = "tigera-operator"


class PoolChanges(NamedTuple):
    """The changes of IPPools, in the order in which they are written."""

    # The names of the supplied pools, which are deleted to make way for the Installation's.
    replaced: list[str]
    created: list[Object]
    patched: list[Object]
    # The names of the operator's pools that the Installation no longer lists.
    deleted: list[str]


def ip_pool(pool: Object) -> Object:
    """Return the IPPool for an entry of ``ipPools`` that has its defaults."""
    ipip, vxlan = MODES[pool["encapsulation"]]
    spec = {field: pool[field] for field in ("cidr", "blockSize", "nodeSelector", "allowedUses")}
    spec |= {
        "ipipMode": ipip,
        "vxlanMode": vxlan,
        "natOutgoing": pool["natOutgoing"] == "Enabled",
        "disabled": pool.get("disableNewAllocations", False),
        "disableBGPExport": pool.get("disableBGPExport", False),
        "assignmentMode": pool.get("assignmentMode", "Automatic"),
    }
    metadata = {"name": pool["name"], "labels": {MANAGED_BY: OPERATOR}}
    return {"apiVersion": POOLS.api_version, "kind": POOLS.kind, "metadata": metadata, "spec": spec}


def entries_for(stored: Sequence[Object]) -> list[Object]:
    """Return the ``ipPools`` with which a new Installation keeps the operator's IPPools."""
    encapsulations = {modes: name for name, modes in MODES.items()}
    entries = []
    for pool in filter(_is_managed, stored):
        spec = dict(pool["spec"])
        default_pool_spec(spec)
        same = ("cidr", "blockSize", "nodeSelector", "allowedUses", "disableBGPExport")
        entry = {field: spec[field] for field in (*same, "assignmentMode") if field in spec}
        entry |= {
            "name": name_of(pool),
            "encapsulation": encapsulations.get((spec["ipipMode"], spec["vxlanMode"]), "None"),
            "natOutgoing": "Enabled" if spec.get("natOutgoing") else "Disabled",
        }
        entries.append(entry | ({"disableNewAllocations": True} if spec.get("disabled") else {}))
    return entries


def pool_changes(pools: Sequence[Object], stored: Sequence[Object]) -> PoolChanges:
    """Return what makes the operator's IPPools equal to ``pools``; raises UsageError.

    The operator adopts an IPPool that is equal already, and never changes the others.
    """
    supplied = [name_of(each) for each in stored if pools and is_supplied(each)]
    changes = PoolChanges(supplied, [], [], [])
    by_name = {name_of(each): each for each in stored if name_of(each) not in supplied}
    for wanted in map(ip_pool, pools):
        found = by_name.pop(name_of(wanted), None)
        if found is None:
            changes.created.append(wanted)
        # The operator's own pool differs, or the user's is equal and gets the operator's label.
        elif _is_managed(found) != _has_spec(found, wanted["spec"]):
            changes.patched.append(wanted)
        elif not _is_managed(found):
            raise UsageError(
                f"Cannot update an IP pool not owned by the operator. To hand it over: kubectl "
                f"label ippool {name_of(found)} {MANAGED_BY}={OPERATOR}"
            )
    changes.deleted.extend(name for name, each in by_name.items() if _is_managed(each))
    return changes


def _is_managed(pool: Object) -> bool:
    return bool(dig(pool, "metadata", "labels", MANAGED_BY) == OPERATOR)


def _has_spec(pool: Object, wanted: Object) -> bool:
    spec = dict(pool.get("spec") or {})
    default_pool_spec(spec)
    return all(spec.get(field, False) == value for field, value in wanted.items())
