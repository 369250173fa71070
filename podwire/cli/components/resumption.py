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
    spec_with,
)
from podwire.cli.components.etcd_port import moved_endpoints
from podwire.cli.components.refusals import check_restart
from podwire.cli.lifecycle.up import read_file
from podwire.cluster.spec.kept_settings import NO_CLUSTER, cluster_in_etcd, describe_kept, resuming
from podwire.cluster.spec.restart_decision import Verdict, decide, values_of
from podwire.cluster.spec.shared_settings import stated_endpoints
from podwire.cluster.spec.stored_settings import settings_of_objects
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.settings_file import last_settings, stored_values
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import logging
    from collections.abc import Awaitable, Callable, Mapping

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.shared_settings import SharedSettings
    from podwire.etcd.client import EtcdClient


class Resumption:
    """The ``settings`` and the ``plan`` of a control plane.  It writes no file.

    If ``depends_on_etcd``, both are provisional until ``settle``.  Methods can raise UsageError.
    """

    def __init__(self, args: argparse.Namespace) -> None:
        self._args = args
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
        endpoints = (
            given.etcd_endpoints
            or stated_endpoints(given.text if given.file else self._last.text)
            or moved_endpoints(self._last.etcd_endpoints)
        )
        self._given = given._replace(etcd_endpoints=endpoints)
        new, resumed = resuming(self._given, NO_CLUSTER), resuming(self._given, self._last)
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
        self._last_values = stored_values(cluster_directory(name)) or self._unrecorded_values()
        decision = decide(self._last_values, settings_of_objects(self.plan.spec))
        self.depends_on_etcd = (
            resumed != new or decision.verdict is Verdict.REFUSE or self._adds_family(self._last)
        )

    def _unrecorded_values(self) -> Mapping[str, object]:
        """Return what the last run has stored, if its release kept no record."""
        last = self._last
        if last == NO_CLUSTER:
            return {}
        try:
            if last.file and last.text is None:
                last = last._replace(text=read_file(last.file))
            return values_of(settings_of_objects(spec_with(self._name, last, is_open=None)))
        except UsageError:
            return {}

    def _adds_family(self, stored: SharedSettings) -> bool:
        return self.settings.ip_family == "dual" and stored.ip_family not in (None, "dual")

    async def settle(self, log: logging.Logger, *, is_alone: bool = True) -> None:
        """Wait for etcd, keep the omitted settings of its cluster, and check the given ones.

        A control plane that ``is_alone`` in its directory prepares etcd for the nodes' restart.
        """
        from podwire.cluster.components.cluster_record import read_cluster_record

        endpoints = ", ".join(self.plan.etcd_endpoints)
        log.info("looking for the last run's cluster in etcd at %s", endpoints)
        record = await _with_etcd(self.plan, read_cluster_record, log)
        stored = cluster_in_etcd(record, self._last)
        values = {} if record is None else record.settings
        if record is not None and not record.id and stored == self._last:
            values = self._last_values
        try:
            self._resume(stored, values, log)
        except UsageError as error:
            if self._file_error or (text := _fallback_text(self._args)) is None:
                raise
            self._complete(*given_settings(self._args, text))
            self._file_error = error
            self._resume(stored, values, log)
        if self._file_error:
            log.warning("%s; using the content of the last run", self._file_error)
        if is_alone and self._adds_family(stored):
            await _with_etcd(self.plan, self.plan.spec.network.add_family, log)
        if kept := describe_kept(self._given, self.settings):
            log.info("resuming with %s, as in the last run", " and ".join(kept))

    def _resume(
        self, stored: SharedSettings, values: Mapping[str, object], log: logging.Logger
    ) -> None:
        if self._file_error and stored != self._last:
            raise self._file_error
        settings, misfit = resuming(self._given, stored), None
        try:
            self._use(settings)
        except UsageError as error:
            if self._given.file or settings.network_options == stored.network_options:
                raise
            # The new network rejects the omitted file or topology.
            misfit = error
            self._use(resuming(self._given, stored._replace(file=None, text=None, topology=None)))
        try:
            check_restart(values, self.plan.spec)
        except UsageError as error:
            cause = f"{misfit}; correct the file and pass it. Without it, " if misfit else ""
            raise UsageError(f"cluster {self._name!r} was not changed: {cause}{error}") from None
        if misfit:
            log.warning("the last run's cluster file and topology no longer apply: %s", misfit)

    def log_change(self, log: logging.Logger) -> None:
        """Say if the pod network is not the last run's, because the nodes then restart."""
        before, now = self._last.network, self.settings.network
        if before and before != now:
            log.info("changing the pod network from %s to %s", before, now)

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


def _fallback_text(args: argparse.Namespace) -> str | None:
    """Return the stored content of the cluster file, if it may replace an unusable edit.

    That holds only under Compose, which also restarts the control plane for unrelated changes.
    """
    if not os.environ.get("PODWIRE_COMPOSE_SERVICE"):
        return None
    name, _ = given_settings(argparse.Namespace(**{**vars(args), "file": None}))
    last = last_settings(cluster_directory(name)) or NO_CLUSTER
    return last.text if is_stored_file(args.file, last) else None


async def _with_etcd[T](
    plan: ClusterPlan, action: Callable[[EtcdClient], Awaitable[T]], log: logging.Logger
) -> T:
    """Repeat an action until etcd responds."""
    from podwire.cluster.components.control_plane_lock import RETRY_S
    from podwire.etcd.client import EtcdClient, EtcdError

    is_reported = False
    async with EtcdClient(plan.etcd_endpoints, access=plan.spec.etcd_access) as client:
        while True:
            try:
                return await action(client)
            except EtcdError as error:
                if not is_reported:
                    log.warning("waiting for etcd: %s", error)
                is_reported = True
            await asyncio.sleep(RETRY_S)
