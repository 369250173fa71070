"""Adds and removes the nodes of a running cluster, for ``podwire nodes`` and ``Cluster``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.faults import failed_servers
from podwire.cluster.client.operator import FAULT_POLL_S
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.net.addr import format_ip, parse_address

if TYPE_CHECKING:
    from collections.abc import Coroutine, Sequence

    from podwire.cluster.client.operator import Operator
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# A node starts within a second or two, many on a busy host take longer.
START_TIMEOUT_S: Final = 60.0


def normalize_addresses(text: str) -> str:
    """Return comma-separated addresses in canonical form; raise UsageError for an invalid one."""
    return text and ",".join(format_ip(parse_address(each)) for each in text.split(","))


async def add_nodes(
    operator: Operator,
    status: ClusterStatus,
    names: Sequence[str],
    *,
    ip: str = "",
    rack: str = "",
    machine: str | None = None,
    overcommit: bool = False,
) -> list[str]:
    """Add nodes one after the other, and return their names; empty values are chosen."""
    added = []
    async with operator.supervisor(status) as supervisor:
        machine = status.get("machine") if machine is None else machine
        if rack and not any(each["rack"] for each in status["routers"]):
            raise UsageError(operator.no_racks)
        if overcommit and "machines" in status:
            raise UsageError("overcommit: not supported in a cluster with --listen; omit it")
        if fault := await operator.write_fault(status):
            raise PodwireError(f"{fault}; no node was added")
        _warn_of_shared_address(operator, status, ip)
        for index, wanted in enumerate(names):
            following = names[index + 1 :]
            try:
                adding = supervisor.add_node(wanted, ip, following, machine, rack, overcommit)
                name = await _join(operator, status, adding)
            except PodwireError as error:
                if isinstance(error, UsageError) and not index:
                    raise UsageError(f"{error}; no node was added") from None
                # A node that was rejected is not this command's, even if one has its name.
                after = status if isinstance(error, UsageError) else await operator.status()
                outcome = _describe_failed_addition(operator, status, after, wanted, following)
                raise PodwireError(f"{error}; {outcome}") from None
            status = await operator.status()
            if away := failed_servers(status):
                operator.report(f"{name} has started, and joins when {away} can be reached")
            elif overcommit:
                operator.report(f"{name} joined; it is NotReady while no pod subnet is free")
            else:
                operator.report(f"{name} joined")
            added.append(name)
    return added


def _warn_of_shared_address(operator: Operator, status: ClusterStatus, addresses: str) -> None:
    """Warn if a new node gets the address of etcd or the control plane."""
    # A cluster file may put a server on a node, but running nodes do not follow such a change.
    for server in (status["controlplane"], status["etcd"]):
        if (ip := server.get("ip")) and ip in addresses.split(","):
            operator.warn(
                f"{ip} is also the address of {server['name']}, so the new node's pods may be "
                "unreachable; give the node another address"
            )


async def _join(
    operator: Operator, status: ClusterStatus, adding: Coroutine[None, None, str]
) -> str:
    """Add a node and return its name; raises PodwireError as soon as it cannot become ready."""
    call = asyncio.create_task(adding, name="nodes.add")
    try:
        async with asyncio.timeout(START_TIMEOUT_S):
            while True:
                await asyncio.wait((call,), timeout=FAULT_POLL_S)
                if call.done():
                    return str(call.result())
                if (fault := await operator.write_fault(status)) and not call.done():
                    raise PodwireError(fault)
    except TimeoutError:
        raise PodwireError(
            f"the node was not ready within {START_TIMEOUT_S:.0f} s; {operator.logs_hint()}"
        ) from None
    finally:
        call.cancel()


def _describe_failed_addition(
    operator: Operator,
    before: ClusterStatus,
    after: ClusterStatus,
    wanted: str,
    following: Sequence[str],
) -> str:
    """Report whether the node that failed to join remains, and which nodes were not added."""
    known = {node["name"] for node in before["nodes"]}
    new = [node["name"] for node in after["nodes"] if node["name"] not in known]
    name = next((each for each in new if wanted in ("", each)), None)
    if name is None:
        return f"not added: {', '.join([wanted or 'the new node', *following])}"
    skipped = f"; not added: {', '.join(following)}" if following else ""
    return (
        f"{name} remains in the cluster and joins when it can ({operator.how_to('remove', name)} "
        f"removes it){skipped}"
    )


async def remove_nodes(
    operator: Operator, status: ClusterStatus, names: Sequence[str], *, force: bool
) -> None:
    """Drain nodes, unless ``force`` is set, and remove them one after the other."""
    from podwire.cluster.client.node_drain import Removal

    known = [node["name"] for node in status["nodes"]]
    for name in names:
        if any(client["name"] == name for client in status["clients"]):
            raise UsageError(
                f"{name} is a client, not a node; to change the number of clients, run "
                f"'{suggest('stop')}', then repeat your 'podwire up' command with another --clients"
            )
        if any(router["name"] == name for router in status["routers"]):
            raise UsageError(
                f"{name} is a router, not a node; '{suggest('poweroff', name)}' turns it off"
            )
        if name not in known:
            raise UsageError(f"unknown node {name!r} (available: {', '.join(known)})")
    # A machine that is no Kubernetes node has no name there.
    in_kubernetes = (node["name"] for node in status["nodes"] if node.get("node_name", True))
    if "machines" not in status and all(name in names for name in in_kubernetes):
        raise UsageError("nodes remove: a cluster needs at least one node")
    async with Removal.begin(operator, status, names, force=force) as removal:
        # Cordoned before their turn, so that evicted pods move only once.
        waiting = [] if force else list(names[1:])
        try:
            for name in waiting:
                await removal.cordon(name)
            for name in names:
                volumes = await removal.drain(name)
                if warning := await removal.supervisor.remove_node(name, volumes):
                    operator.warn(warning)
                waiting = [each for each in waiting if each != name]
                await removal.finish(name)
        finally:
            for entry in status["nodes"]:
                if entry["name"] in waiting and (node := entry.get("node_name", entry["name"])):
                    operator.warn(
                        f"{entry['name']} was not removed, and may be cordoned; "
                        f"'{suggest('kubectl', 'uncordon', node)}' makes it schedulable"
                    )
