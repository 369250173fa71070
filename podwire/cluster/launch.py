"""Starts a cluster: prepares its directory, forks its processes and runs the supervisor."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import os
import signal
import sys
import threading
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.component_table import ComponentTable
from podwire.cluster.spec.free_ports import with_free_ports
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.spec.request import Record
from podwire.cluster.state.directory import report_unwritable
from podwire.cluster.state.issuance import write_credentials
from podwire.cluster.state.retention import End
from podwire.cluster.state.stored import (
    has_state,
    how_to_go_on,
    read_record,
    save_to_disk,
    write_record,
)
from podwire.cluster.state.summary import write_summary
from podwire.cluster.supervisor.helper import Helper
from podwire.cluster.supervisor.process import set_up_log
from podwire.cluster.supervisor.zygote import start_zygote
from podwire.emulator.base.commands import suggesting_for
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.open_files import AcceptFailures, raise_limit
from podwire.emulator.host.server_programs import version_in
from podwire.emulator.host.sockets.listener import listen_tcp
from podwire.emulator.host.sockets.peer_uid import FOR_ALL

if TYPE_CHECKING:
    import socket
    from collections.abc import Awaitable, Callable, Iterable

    from podwire.cluster.components.control_plane_process import Dashboard
    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.request import Request
    from podwire.cluster.state.directory import ClusterDirectory
    from podwire.cluster.state.retention import RetentionPolicy
    from podwire.cluster.supervisor.lifetime import Lifetime
    from podwire.cluster.supervisor.startup import Step
    from podwire.cluster.supervisor.stop_signals import StopSignals
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.etcd.core.access import EtcdAccess

# The module that makes certificates.
AUTHORITY: Final = "podwire.cluster.state.authority"


class Ended(NamedTuple):
    """How a cluster stopped."""

    # Why its ``Lifetime`` has ended; None if something else has stopped it.
    reason: str | None
    # How to resume it; "" if its files were removed.
    notice: str


def prepare(spec: ClusterSpec, directory: ClusterDirectory, request: Request) -> ClusterPlan:
    """Choose the cluster's addresses, store ``request`` in its directory, and return the plan.

    The caller has locked ``directory`` and created or reopened it.  Raises UsageError.
    """
    with report_unwritable(directory.path):
        if request.listen is not None and request.first is None:
            from podwire.cluster.multihost.first.directory import prepare_first

            return prepare_first(spec, directory, request)
        if request.first is not None:
            from podwire.cluster.multihost.member.application import resume

            return resume(directory, request)
        last = read_record(directory.path)
        loopback_range = directory.claim_range(None if last is None else last.loopback_range)
        version = version_in(spec.kubernetes)
        write_record(directory.path, Record(request, loopback_range, version))
        write_summary(directory.path, request, spec)
        plan = with_free_ports(make_plan(spec, directory.path, loopback_range, directory.sockets))
        return replace(plan, kubernetes_version=version)


def supervise(
    plan: ClusterPlan,
    directory: ClusterDirectory,
    *,
    on_progress: Callable[[Step], None],
    on_up: Callable[[ClusterStatus], None],
    lifetime: Lifetime,
    on_down: Callable[[], None] = lambda: None,
    until_usable: Callable[[], Awaitable[None]] | None = None,
    retention: RetentionPolicy,
    signals: StopSignals,
    dashboard: Dashboard | None = None,
    private_descriptors: tuple[int, ...] = (),
    abort_descriptor: int | None = None,
) -> Ended:
    """Run the cluster until a signal, ``podwire down`` or ``stop``, or the end of its ``lifetime``.

    All its processes are gone when this returns or raises, and ``retention`` decides whether its
    files stay.  The logs of a cluster that failed stay in any case; the PodwireError has
    their path.  ``private_descriptors`` are closed in the forked processes. ``abort_descriptor``
    becomes readable when the process that waits for the cluster to come up has given up: the
    cluster is then stopped, unless it is already up.  ``on_up`` gets the cluster's status;
    ``on_down`` is called before the first component is stopped.  ``signals`` must be recording.
    ``until_usable`` is the last step of the start.
    """
    close = (*private_descriptors, *directory.descriptors())
    channel: socket.socket | None = None
    zygote: int | None = None
    credentials: Helper | None = None
    listener: socket.socket | None = None
    is_kept = retention.keeps(End.FAILURE, was_up=False)

    def ended(end: End, was_up: bool) -> None:
        nonlocal is_kept
        # A start that was interrupted before etcd ran has stored nothing.
        has_data = was_up or retention.is_resumed or has_state(directory.path)
        is_kept = retention.keeps(end, was_up=was_up) and has_data and directory.has_files()

    def going_down() -> None:
        # A suspended process would neither exit nor report the exit of others.
        if zygote is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(zygote, signal.SIGCONT)
        on_down()

    try:
        if not plan.embedded_etcd:
            signals.run(_claim_external_etcd(plan))
        listener = _listen_for_api_server(plan)
        components = ComponentTable(plan, listener, dashboard)
        channel, zygote = _fork_zygote(components, directory, close)
        if plan.runs_servers and AUTHORITY not in sys.modules:
            # In a separate process, since the supervisor needs no certificate library later.
            credentials = Helper(functools.partial(write_credentials, plan))
        supervising = _supervise(
            plan,
            directory,
            channel,
            functools.partial(_until_credentials, plan, credentials),
            on_progress,
            on_up,
            going_down,
            lifetime,
            abort_descriptor,
            ended,
            listener,
            retention,
            signals,
            until_usable,
        )
        reason = asyncio.run(supervising)
    except UsageError:
        raise
    except PodwireError as error:
        raise PodwireError(_with_logs(error, plan, directory, is_kept=is_kept)) from None
    finally:
        _release(credentials, (channel, listener), zygote)
        notice = _dispose(directory, is_kept=is_kept)
    return Ended(reason, notice)


def _dispose(directory: ClusterDirectory, *, is_kept: bool) -> str:
    """Unlock the directory of a cluster that has stopped; returns how to resume it, or ""."""
    if not is_kept:
        directory.remove()
        return ""
    directory.leave()
    return how_to_go_on(directory.path)


async def _claim_external_etcd(plan: ClusterPlan) -> None:
    await _check_etcd(plan.etcd_endpoints, plan.spec.etcd_access)
    if plan.runs_servers:
        await _lock_etcd(plan)


def _listen_for_api_server(plan: ClusterPlan) -> socket.socket | None:
    """Open the API server's socket, so that clients wait instead of failing while it restarts."""
    if plan.runs_servers and not plan.spec.kubernetes:  # the real one cannot inherit a socket
        with contextlib.suppress(OSError):  # the API server tries again and reports the error
            return listen_tcp(plan.api_host, plan.api_port, guard=FOR_ALL)
    return None


def _fork_zygote(
    components: ComponentTable, directory: ClusterDirectory, close: tuple[int, ...]
) -> tuple[socket.socket, int]:
    inherited = directory.lock_for_processes()
    try:
        return start_zygote(components.run_child, close, components.preparations())
    finally:
        os.close(inherited)


async def _until_credentials(plan: ClusterPlan, helper: Helper | None) -> None:
    """Write the credentials, or wait for the helper that does; called while etcd starts."""
    if helper is None:
        write_credentials(plan)
    else:
        await helper.done()


def _with_logs(
    error: PodwireError, plan: ClusterPlan, directory: ClusterDirectory, *, is_kept: bool
) -> str:
    """Keep the logs of a cluster that failed, and return the error's message with their path."""
    if is_kept:
        where = plan.log("supervisor").parent
        return f"{error}: {how_to_go_on(plan.directory)}; its logs are in {where}"
    logs = directory.keep_logs(str(error))
    return f"{error}; its logs are in {logs}" if logs else str(error)


def _release(
    credentials: Helper | None, sockets: Iterable[socket.socket | None], zygote: int | None
) -> None:
    """Close the supervisor's sockets, and wait for its child processes."""
    if credentials is not None:
        with contextlib.suppress(PodwireError):
            credentials.finish()
    for ours in sockets:
        if ours is not None:
            ours.close()
    if zygote is not None:
        with contextlib.suppress(ChildProcessError):
            os.waitpid(zygote, 0)


def _save_in_background(directory: ClusterDirectory) -> None:
    """Write the cluster's files to disk in a thread, since a busy disk can take seconds."""
    with contextlib.suppress(RuntimeError):  # there are too many processes
        threading.Thread(target=save_to_disk, args=(directory.path,), daemon=True).start()


async def _supervise(
    plan: ClusterPlan,
    directory: ClusterDirectory,
    channel: socket.socket,
    credentials: Callable[[], Awaitable[None]],
    on_progress: Callable[[Step], None],
    on_up: Callable[[ClusterStatus], None],
    on_down: Callable[[], None],
    lifetime: Lifetime,
    abort_descriptor: int | None,
    on_end: Callable[[End, bool], None],
    listener: socket.socket | None,
    retention: RetentionPolicy,
    signals: StopSignals,
    until_usable: Callable[[], Awaitable[None]] | None,
) -> str | None:
    # After the fork, so that the zygote already imports on another CPU.
    from podwire.cluster.supervisor.daemon import Supervisor

    log = set_up_log("supervisor", plan.log("supervisor"))
    supervisor = Supervisor(
        plan,
        channel,
        log,
        on_progress,
        lifetime,
        credentials,
        listener=listener,
    )
    if plan.member is not None:
        from podwire.cluster.multihost.machines import Machines

        supervisor.machines = Machines(supervisor, log)
    loop = asyncio.get_running_loop()
    raise_limit()
    loop.set_exception_handler(AcceptFailures(log))
    # Also if they were ignored, as SIGINT is for a script's background job.
    signals.catch(signal.SIGINT)
    signals.catch(signal.SIGTERM)
    is_announced = False

    def on_signal(number: int) -> None:
        loop.call_soon_threadsafe(supervisor.stop, End.SIGNAL)

    def up() -> None:
        nonlocal is_announced
        status = supervisor.status()
        if signals.first is not None:
            return  # it interrupted the start
        is_announced = True
        if abort_descriptor is not None:
            loop.remove_reader(abort_descriptor)
        on_up(status)
        if not plan.is_disposable:
            _save_in_background(directory)

    end_reason: str | None = None

    def check() -> None:
        nonlocal end_reason
        end_reason = lifetime.end_reason()
        if not directory.exists():
            supervisor.fail(f"{directory.path} was removed while the cluster was running")
        elif end_reason is not None:
            log.info("%s", end_reason)
            supervisor.stop(End.LIFETIME)
        else:
            loop.call_later(lifetime.next_check_s(), check)

    check()
    if abort_descriptor is not None:
        loop.add_reader(abort_descriptor, supervisor.stop, End.ABORTED)
    try:
        # Its errors are read in shells that may have selected another cluster.
        with suggesting_for(plan.spec.name), signals.notifying(on_signal):
            await supervisor.run(up, on_down, retention, until_usable)
    finally:
        on_end(supervisor.end or End.FAILURE, is_announced)
    return end_reason


async def _check_etcd(endpoints: tuple[str, ...], access: EtcdAccess) -> None:
    """Raise UsageError unless the external etcd answers and accepts our credentials."""
    from podwire.etcd.client import EtcdClient, EtcdError

    try:
        async with EtcdClient(endpoints, access=access) as client:
            await client.get(b"/registry/")
    except EtcdError as error:
        raise UsageError(f"etcd at {','.join(endpoints)} cannot be used: {error.message}") from None


async def _lock_etcd(plan: ClusterPlan) -> None:
    """Take the lock for the control plane, before a node can write to another cluster's etcd."""
    from podwire.cluster.components.cluster_record import check_record, read_cluster_record
    from podwire.cluster.components.control_plane_lock import (
        ControlPlaneLock,
        holder_of,
        reject_foreign_data,
    )
    from podwire.etcd.client import EtcdClient, EtcdError

    where = f"etcd at {','.join(plan.etcd_endpoints)}"
    try:
        async with EtcdClient(plan.etcd_endpoints, access=plan.spec.etcd_access) as client:
            await reject_foreign_data(client)
            lock = ControlPlaneLock(client, holder_of(plan), logging.getLogger(__name__))
            holder = await lock.try_acquire()
            if holder is None:
                try:
                    check_record(await read_cluster_record(client), plan.spec)
                except UsageError:
                    await lock.release()
                    raise
    except EtcdError as error:
        raise UsageError(f"{where} cannot be used: {error.message}") from None
    if holder is not None:
        raise UsageError(
            f"{where} is in use by {holder.description}; stop that cluster, use another etcd, or "
            "add this machine to it with `podwire machines join`"
        )
