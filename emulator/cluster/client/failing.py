"""Lets machines and their programs fail, until they are healed."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node.core.cuts import DNS, DNS_PORT, KUBE_PROXY, Cut
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.client.links import (
    change_cuts,
    list_pods_of,
    machines_of,
    parse_names,
    start_again,
    with_cut,
    without_cut,
)
from podwire.emulator.cluster.client.status import supervisor_of
from podwire.emulator.cluster.supervisor.process_faults import (
    SLOW,
    describe_fault,
    describe_slowness,
)

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping

    ListPods = Callable[[], Awaitable[Iterable[Mapping[str, Any]]]]

POWEROFF: Final = "poweroff"
DNS_NAMESPACE: Final = "kube-system"
DNS_LABEL: Final = ("k8s-app", "kube-dns")
# Longer than any client waits.
MAX_DELAY_S: Final = 60.0


def check_delay(fault: str, delay_s: float) -> None:
    """Raise UsageError unless the delay fits the fault."""
    if fault == SLOW and not 0 < delay_s <= MAX_DELAY_S:
        raise UsageError(
            f"slow: the delay must be more than 0 s and at most 60 s, got {delay_s:g} s"
        )


def check_names(status: dict[str, Any], names: Iterable[str], fault: str) -> None:
    """Raise UsageError unless all are names of machines or programs that can fail."""
    machines = machines_of(status)
    programs = [f"{node['name']}/{KUBE_PROXY}" for node in status["nodes"]]
    for name in names:
        if name not in programs:
            parse_names(name, [*machines, KUBE_PROXY, DNS], fault)


async def plan_program_faults(
    status: Mapping[str, Any], list_pods: ListPods, name: str, fault: str, delay_s: float
) -> tuple[Cut, ...]:
    """What lets ``kube-proxy``, ``node-1/kube-proxy`` or ``dns`` fail; () for a machine's name.

    Raises UsageError.
    """
    node, _, program = name.rpartition("/")
    if program not in (KUBE_PROXY, DNS) or (node and program == DNS):
        return ()
    if fault == POWEROFF:
        raise UsageError(
            f"{fault} applies only to nodes, controlplane and etcd; use 'crash' or 'hang' for "
            f"{name}"
        )
    loss = 0 if delay_s else 100
    is_late = bool(delay_s)  # answers are; questions come in time
    if program == DNS:
        found = {
            f"{DNS_NAMESPACE}/{pod['metadata']['name']}": str(pod["status"]["podIP"])
            for pod in await list_pods()
            if pod["metadata"].get("namespace") == DNS_NAMESPACE
            and (pod["metadata"].get("labels") or {}).get(DNS_LABEL[0]) == DNS_LABEL[1]
            and (pod.get("status") or {}).get("podIP")
        }
        if not found:
            raise UsageError(f"{fault}: no cluster DNS pod is running; see 'kubectl get pods -A'")
        pods = tuple(found.items())
        return (
            Cut(
                tuple(found),
                loss=loss,
                delay_s=delay_s,
                one_way=is_late,
                port=DNS_PORT,
                pods=pods,
                program=DNS,
            ),
        )
    nodes = [each["name"] for each in status["nodes"] if each.get("node_name", True)]
    chosen = parse_names(node, nodes, fault) if node else nodes
    return tuple(Cut((each,), loss=loss, delay_s=delay_s, program=KUBE_PROXY) for each in chosen)


async def fail(status: dict[str, Any], name: str, fault: str, delay_s: float = 0) -> list[str]:
    """Let a machine or program fail; returns what is wrong now, in words.

    Raises UsageError, also if it fails already.
    """
    check_delay(fault, delay_s)
    cuts = await plan_program_faults(status, list_pods_of(status), name, fault, delay_s)
    if cuts:
        await change_cuts(status, lambda old: functools.reduce(with_cut, cuts, old))
        return [f"{cut}; 'podwire heal {cut.place}' restores it" for cut in cuts]
    await _fail_machine(status, name, fault, delay_s)
    return [describe_slowness(name, delay_s) if fault == SLOW else describe_fault(name, fault)]


async def _fail_machine(status: dict[str, Any], name: str, fault: str, delay_s: float) -> None:
    async with supervisor_of(status) as supervisor:
        await supervisor.fail(name, fault, delay_s)


@contextlib.asynccontextmanager
async def failing(
    status: dict[str, Any], name: str, fault: str, delay_s: float
) -> AsyncGenerator[None]:
    """Let a machine or program fail while the block runs."""
    check_delay(fault, delay_s)
    check_names(status, [name], fault)
    cuts = await plan_program_faults(status, list_pods_of(status), name, fault, delay_s)
    if cuts:
        await change_cuts(status, lambda old: (*old, *cuts))
    else:
        await _fail_machine(status, name, fault, delay_s)
    try:
        yield
    finally:
        if cuts:
            await change_cuts(status, lambda old: functools.reduce(without_cut, cuts, old))
        else:
            await start_again(status, [name])
            # A node that hung may have missed the last change.
            await change_cuts(status, lambda old: old)
