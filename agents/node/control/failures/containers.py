"""Reports what the containers of a node have last printed and called."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.core.resolv_conf import resolv_conf
from podwire.agents.kubelet.logs import last_line
from podwire.agents.kubelet.sandbox import calls_of
from podwire.agents.node.core.failed_calls import failed_calls
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.record import ContainerRecord, Termination
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.container_activity import ContainerActivity, FailedCall

# The newest ones of each container.
MAX_FAILED_CALLS: Final = 8
# Enough for the words before a row of dots.
MAX_UNFINISHED_BYTES: Final = 200
# A run may take this much longer than the previous one, and still end in the same way.
RUN_TOLERANCE_S: Final = 5.0
# A longer run has not failed in its start.
MAX_START_S: Final = 180.0
# Calls and runs are timed by different clocks.
CLOCK_TOLERANCE_S: Final = 1.0


def container_activities(services: Services, now: float) -> list[ContainerActivity]:
    """Return a report on each container that has run; ``now`` is the Unix time."""
    kubelet = services.kubelet
    if kubelet is None:
        return []
    reports: list[ContainerActivity] = []
    for key, worker in kubelet.workers.items():
        for name, record in worker.record.containers.items():
            if not record.has_run:
                continue
            ended = _deciding_exit(record, now)
            run_age_s = now - (ended or record).started_at + CLOCK_TOLERANCE_S
            calls = _failed_calls(worker, name, kubelet.config)
            calls = [call for call in calls if call["last_age_s"] <= run_age_s]
            log = worker.logs.find(name, previous=record.is_running and ended is not None)
            line, written_at = last_line(log) if log else ("", 0.0)
            last_listeners = worker.sandbox.last_listeners.get(name) if worker.sandbox else None
            reports.append(
                {
                    "pod": key,
                    "name": name,
                    "exit_age_s": now - ended.finished_at if ended else None,
                    "last_line": line,
                    "last_line_age_s": now - written_at,
                    "output_age_s": now - (log.appended_at if log else 0.0),
                    "unfinished_line": log.unfinished_line(MAX_UNFINISHED_BYTES) if log else "",
                    "last_listeners": last_listeners,
                    "failed_calls": calls[:MAX_FAILED_CALLS],
                }
            )
    return reports


def _deciding_exit(record: ContainerRecord, now: float) -> Termination | None:
    """Return a container's last exit, unless its current run has got further."""
    ended = record.ended or record.previous
    if ended is None or not record.is_running:
        return ended
    usual_s = ended.finished_at - ended.started_at
    may_repeat = usual_s <= MAX_START_S and now - record.started_at <= usual_s + RUN_TOLERANCE_S
    return ended if may_repeat else None


def _failed_calls(worker: PodWorker, name: str, config: KubeletConfig) -> list[FailedCall]:
    """Return the failed calls of a container and of its pod's real programs, newest first."""
    sandbox = worker.sandbox
    if sandbox is None:
        return []
    calls = []
    for log in calls_of(sandbox, name):
        if not log.records:
            continue
        text = resolv_conf(worker.pod, config, config.read_resolv_conf()).text.decode()
        for call in failed_calls(log, parse_resolv_conf(text).search):
            has_neighbors = bool(worker.containers.keys() - {name})
            call["is_shared"] = has_neighbors and log is sandbox.ns.sockets.real_calls
            calls.append(call)
    return sorted(calls, key=lambda call: call["last_age_s"])
