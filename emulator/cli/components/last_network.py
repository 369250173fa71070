"""Keeps a restarted control plane from changing its cluster's network unnoticed.

The directory has the settings of the last run.  Only etcd shows whether that cluster still exists:
it may be empty, or have another cluster, even at the same address.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import Command
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.state.settings_file import read_settings

if TYPE_CHECKING:
    import logging
    from pathlib import Path

    from podwire.emulator.cluster.components.controlplane import ControlPlaneConfig
    from podwire.emulator.cluster.spec.plan import ClusterPlan
    from podwire.emulator.cluster.spec.shared_settings import SharedSettings


def last_settings(directory: Path) -> SharedSettings | None:
    """Return the settings of the last run; None if they are missing or damaged."""
    try:
        return read_settings(directory)
    except UsageError:
        return None


def differing_options(settings: SharedSettings, other: SharedSettings) -> list[str]:
    """Return the options that turn the network of ``other`` into that of ``settings``."""
    return [each for each in settings.network_options if each not in other.network_options]


def change_warning(name: str, last: SharedSettings, settings: SharedSettings) -> str:
    """Return the warning for a cluster that resumes with another network."""
    before = " ".join(differing_options(last, settings))
    now = " ".join(differing_options(settings, last))
    down = Command("podwire down", ("--name", name))
    return (
        f"this cluster last ran with {before}, and now has {now}: pods that were started with "
        f"the former may stay Unknown or unreachable. To keep them, restart with {before}; for a "
        f"new cluster, stop all components, run '{down}', and use an empty etcd"
    )


def leftover_warning(name: str, last: SharedSettings) -> str:
    """Return the warning for a cluster in the directory of one with another pod network."""
    down = Command("podwire down", ("--name", name))
    return (
        "etcd does not have the last run's cluster, but the disks of earlier nodes have the files "
        f"of {last.network}; if pods stay in ContainerCreating, stop all components, run '{down}', "
        "and start them again"
    )


def recording_network(config: ControlPlaneConfig, settings: SharedSettings) -> ControlPlaneConfig:
    """Return a configuration whose lock in etcd names the network, for the next run."""
    return replace(config, holder=replace(config.holder, network=_lock_label(settings)))


def _lock_label(settings: SharedSettings) -> str:
    return " ".join(settings.network_options)


async def is_resuming(plan: ClusterPlan, last: SharedSettings, log: logging.Logger) -> bool:
    """Wait for etcd, and return whether it has a cluster with the last run's network."""
    from podwire.emulator.cluster.components.control_plane_lock import RETRY_S, has_cluster
    from podwire.etcd.client import EtcdClient, EtcdError

    log.info("looking for the last run's cluster in etcd at %s", ", ".join(plan.etcd_endpoints))
    is_reported = False
    async with EtcdClient(plan.etcd_endpoints, access=plan.spec.etcd_access) as client:
        while True:
            try:
                return await has_cluster(client, _lock_label(last))
            except EtcdError as error:
                if not is_reported:
                    log.warning("waiting for etcd: %s", error)
                is_reported = True
            await asyncio.sleep(RETRY_S)
