"""Completes the options of a separately started control plane with those of its last run.

The directory has the settings of that run.  Only etcd shows whether its cluster still exists: it
may be empty, or have another cluster, even at the same address.
"""

from __future__ import annotations

import argparse
import asyncio
import os
from typing import TYPE_CHECKING

from podwire.cli.components.cluster_options import (
    given_settings,
    is_stored_file,
    plan_with,
)
from podwire.cli.components.etcd_port import moved_endpoints
from podwire.cli.components.launch import own_container
from podwire.cli.lifecycle.up import read_file
from podwire.cluster.spec.resumed_settings import (
    NO_CLUSTER,
    changes_primary_family,
    describe_kept,
    labeled_cluster,
    resuming,
)
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.settings_file import last_settings
from podwire.emulator.base.commands import Command
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import logging

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.shared_settings import SharedSettings


class Resumption:
    """The ``settings`` and the ``plan`` of a control plane.  It writes nothing.

    If ``depends_on_etcd``, both are provisional until ``settle``.  Methods can raise UsageError.
    """

    def __init__(self, args: argparse.Namespace) -> None:
        self._is_open: bool | None = args.is_open
        # Why the cluster file's stored content is used instead of the file.
        self._file_error: UsageError | None = None
        try:
            self._complete(*given_settings(args))
        except UsageError as error:
            if (text := _fallback_text(args)) is None:
                raise
            self._complete(*given_settings(args, text))
            self._file_error, self.depends_on_etcd = error, True

    def _complete(self, name: str, given: SharedSettings) -> None:
        self._name = name
        self._last = last_settings(cluster_directory(self._name)) or NO_CLUSTER
        endpoints = given.etcd_endpoints or moved_endpoints(self._last.etcd_endpoints)
        self._given = given._replace(etcd_endpoints=endpoints)
        new, resumed = resuming(self._given, NO_CLUSTER), resuming(self._given, self._last)
        self.depends_on_etcd = resumed != new or changes_primary_family(self._last, resumed)
        try:
            self._use(new)
        except UsageError as error:
            if resumed == new:
                raise
            # The cluster file may have fields that only the stored network knows.
            try:
                self._use(resumed)
            except UsageError:
                if resumed.network_options == new.network_options:
                    raise error from None  # the stored cluster file is not to blame
                raise

    async def settle(self, log: logging.Logger) -> None:
        """Wait for etcd, and keep the omitted settings of the cluster that it has."""
        stored = labeled_cluster(await _wait_for_label(self.plan, log), self._last)
        if self._file_error:
            if stored != self._last:
                raise self._file_error
            log.warning("%s; using the content of the last run", self._file_error)
        settings = resuming(self._given, stored)
        if stored == self._last and changes_primary_family(stored, settings):
            raise UsageError(
                f"cluster {self._name!r} cannot change its IP family from {stored.ip_family} to "
                f"{settings.ip_family}, because its Services keep their addresses; nothing was "
                f"changed. {self._family_remedy(stored)}"
            )
        try:
            self._use(settings)
        except UsageError as error:
            if self._given.file or settings.network_options == stored.network_options:
                raise
            self._use_without_file(stored, error, log)
        if kept := describe_kept(self._given, self.settings):
            log.info("resuming with %s, as in the last run", " and ".join(kept))

    def log_change(self, log: logging.Logger) -> None:
        """Say if the pod network is not the last run's, because the nodes then restart."""
        before, now = self._last.network, self.settings.network
        if before and before != now:
            log.info("changing the pod network from %s to %s", before, now)

    def _use_without_file(
        self, stored: SharedSettings, misfit: UsageError, log: logging.Logger
    ) -> None:
        """Change to a network that rejects the omitted file or topology, if Services survive."""
        self._use(stored._replace(etcd_access=self._given.etcd_access))
        cluster_dns = self.plan.spec.cluster_dns
        self._use(resuming(self._given, stored._replace(file=None, text=None, topology=None)))
        if self.plan.spec.cluster_dns != cluster_dns:
            raise UsageError(
                f"{misfit}; nothing was changed. The cluster needs this file's serviceCIDR, so "
                "correct the file and pass it"
            )
        log.warning("the last run's cluster file and topology no longer apply: %s", misfit)

    def _use(self, settings: SharedSettings) -> None:
        if settings.file and settings.text is None:
            try:
                settings = settings._replace(text=read_file(settings.file))
            except UsageError as error:
                raise UsageError(
                    f"{error}; this cluster file of the last run was not stored because it may "
                    "contain a password, so pass it again"
                ) from None
        self.plan = plan_with(self._name, settings, is_open=self._is_open)
        self.settings = settings

    def _family_remedy(self, stored: SharedSettings) -> str:
        """Return how to keep or replace the cluster, for the way in which it was started."""
        container = own_container("controlplane")
        if container is not None and container.service:
            return (
                f"To keep it, set 'ipFamily: {stored.ip_family}' in the cluster file and run "
                f"'{container.compose('restart')}'; to delete it, run "
                f"'{container.compose('down', '--volumes')}'"
            )
        down = Command("podwire down", cluster=self._name)
        return (
            f"To keep it, pass --ip-family={stored.ip_family}; for a new cluster, stop all "
            f"components, delete the volumes with '{down}', and use an empty etcd"
        )


def _fallback_text(args: argparse.Namespace) -> str | None:
    """Return the stored content of the cluster file, if it may replace an unusable edit.

    That holds only under Compose, which also restarts the control plane for unrelated changes.
    """
    if not os.environ.get("PODWIRE_COMPOSE_SERVICE"):
        return None
    name, _ = given_settings(argparse.Namespace(**{**vars(args), "file": None}))
    last = last_settings(cluster_directory(name)) or NO_CLUSTER
    return last.text if is_stored_file(args.file, last) else None


async def _wait_for_label(plan: ClusterPlan, log: logging.Logger) -> str:
    from podwire.cluster.components.control_plane_lock import RETRY_S, stored_network
    from podwire.etcd.client import EtcdClient, EtcdError

    log.info("looking for the last run's cluster in etcd at %s", ", ".join(plan.etcd_endpoints))
    is_reported = False
    async with EtcdClient(plan.etcd_endpoints, access=plan.spec.etcd_access) as client:
        while True:
            try:
                return await stored_network(client)
            except EtcdError as error:
                if not is_reported:
                    log.warning("waiting for etcd: %s", error)
                is_reported = True
            await asyncio.sleep(RETRY_S)
