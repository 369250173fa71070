"""Rejects settings that the cluster of separately started components cannot resume with."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cli.components.launch import own_container
from podwire.cluster.spec.restart_decision import Verdict, decide
from podwire.cluster.spec.stored_settings import settings_of_objects
from podwire.emulator.base.commands import Command
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.cluster.spec.cluster_file import ClusterSpec


def check_restart(stored: Mapping[str, object], wanted: ClusterSpec) -> None:
    """Raise UsageError with the reason, and with the commands for how this process was started."""
    decision = decide(stored, settings_of_objects(wanted))
    if decision.verdict is Verdict.REFUSE:
        raise UsageError(f"{decision.reason}. Undo the change, or {_new_cluster(wanted.name)}")


def _new_cluster(name: str) -> str:
    container = own_container("controlplane") or own_container("node")
    if container is not None and container.service:
        down, up = container.compose("down", "--volumes"), container.compose("up")
        return f"delete the cluster and start a new one: {down} && {up}"
    down = Command("podwire down", cluster=name)
    return (
        f"start a new cluster: stop all components, delete the volumes with '{down}', and use an "
        "empty etcd"
    )
