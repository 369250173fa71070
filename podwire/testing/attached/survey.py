"""Reads the objects and volumes that ``keeping`` decides on."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.core.volumes import directory_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.changes.reading import read_journal
from podwire.emulator.kube.client import resource
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import annotations_of, uid_of
from podwire.emulator.kube.client.placement import SELECTED_NODE
from podwire.testing.attached.keeping import CLAIM, Candidate, is_changed_only_by_pods
from podwire.testing.attached.reading import read
from podwire.testing.attached.removal import claims_of
from podwire.testing.attached.writers import is_changed_by_hand
from podwire.testing.commands import run_on_node
from podwire.testing.objects import Objects

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.attached.entries import Created

# Every test detaches, so only a late cleanup takes the time to list all kinds.
_USUAL_DEPENDENTS: Final = (
    resource.PODS,
    resource.DEPLOYMENTS,
    resource.REPLICASETS,
    resource.STATEFULSETS,
    resource.DAEMONSETS,
    resource.JOBS,
    resource.CRONJOBS,
    resource.PERSISTENTVOLUMECLAIMS,
    resource.SERVICES,
)


async def candidates_of(
    client: RestClient, status: ClusterStatus, entry: Created, *, is_late: bool
) -> list[Candidate]:
    """Return an entry's object, followed by the claims that would be deleted with it."""
    obj = entry.find(await read(client, entry.collection, entry.name))
    if obj is None:
        return []
    found = []
    for each in (obj, *await claims_of(client, obj)):
        has_files = is_late and each["kind"] == CLAIM and not await _is_empty(client, status, each)
        writes = entry.writes if each is obj else {}
        by_pods = False
        if not is_late and is_changed_by_hand(each, writes):
            by_pods = is_changed_only_by_pods(each, (await read_journal(client)).changes)
        found.append(Candidate(each, writes, is_late, has_files, by_pods))
    return found


async def possible_dependents(client: RestClient, *, is_late: bool) -> list[Object]:
    """Return the objects that may need one of a run's."""
    found = [obj for each in _USUAL_DEPENDENTS for obj in await read(client, each.path(""))]
    listed = {each.path("") for each in _USUAL_DEPENDENTS}
    for kind in await Objects(client).discover() if is_late else ():
        path = kind.resource.path("")
        if {"list", "delete"} <= kind.verbs and path not in listed and not path.endswith("/events"):
            # The kind's API server or conversion webhook may have ended with the run.
            with contextlib.suppress(ApiError):
                found += filter(uid_of, await read(client, path))
    return found


async def _is_empty(client: RestClient, status: ClusterStatus, claim: Object) -> bool:
    """Return whether a claim is known to have no files."""
    if not (name := claim["spec"].get("volumeName")):
        return True
    volumes = await read(client, resource.PERSISTENTVOLUMES.path(""), name)
    for machine in status["nodes"]:
        is_working = machine["ready"] and not machine.get("fault")
        if volumes and is_working and machine["name"] == annotations_of(claim).get(SELECTED_NODE):
            with contextlib.suppress(PodwireError, OSError):
                async with NodeClient(machine["control"]) as node:
                    listing = await run_on_node(node, ("ls", "-a", directory_of(volumes[0])))
                return listing.exit_code == 0 and {*listing.stdout.splitlines()} <= {".", ".."}
    return False
