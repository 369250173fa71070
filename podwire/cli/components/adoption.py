"""Completes the options of a separately started node with those of its control plane.

A node in another terminal or container must agree with the control plane on settings such as the
network and etcd, without the user repeating them.  So the node reads the settings that the control
plane stores in the cluster's directory.  If the control plane is down, those are from its last run
and may change, so the node keeps checking them, and restarts when it must.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import sys
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.cli.components.cluster_options import (
    given_settings,
    is_stored_file,
    plan_with,
    spec_with,
)
from podwire.cli.components.etcd_access import PASSWORD_VARIABLE
from podwire.cli.components.refusals import check_restart
from podwire.cli.lifecycle.up import read_file
from podwire.cluster.client.other_version import with_remedy
from podwire.cluster.client.status import RESPONSE_TIMEOUT_S
from podwire.cluster.spec.cluster_file import parse_cluster_file, stated_text
from podwire.cluster.spec.shared_settings import (
    DEFAULT_SETTINGS,
    SharedSettings,
    differing_network_fields,
)
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.settings_file import last_settings, read_settings, stored_values
from podwire.emulator.base.control_frames import OtherVersionError
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.host.control.client import ServerClient

if TYPE_CHECKING:
    import logging
    from collections.abc import Iterator

    from podwire.cluster.spec.plan import ClusterPlan

POLL_S: Final = 0.1
STATUS_INTERVAL_S: Final = 1.0
# How long a node that contradicts a stopped control plane waits for it to start with other options.
CONTRADICTION_WAIT_S: Final = 10.0


class Adoption:
    """The ``settings`` and the ``plan`` of a node's cluster.  All methods can raise UsageError."""

    def __init__(self, args: argparse.Namespace) -> None:
        self._name, self._given = _given_to_node(args)
        self._is_open: bool | None = args.is_open
        self._directory = cluster_directory(self._name)
        self._last_read = read_settings(self._directory)
        self._stored = self._with_text(self._last_read)
        self.settings = self._adopted()
        self.plan = self._plan()
        # Whether the settings are those of a running control plane, and not of its last run.
        self._is_confirmed = False
        # The control plane's cluster file at the last comparison with this node's.
        self._compared_text: str | None = None

    async def settle(self, timeout_s: float, log: logging.Logger) -> None:
        """Wait until the control plane has started once, and adopt its settings."""
        await self._wait_for_credentials(timeout_s, log)
        deadline = time.monotonic() + min(timeout_s, CONTRADICTION_WAIT_S)
        if (contradiction := await self._refresh()) and not self._is_confirmed:
            log.info("waiting for the control plane, which last ran with another network")
        while contradiction:
            if self._is_confirmed or time.monotonic() >= deadline:
                raise UsageError(contradiction)
            await asyncio.sleep(POLL_S)
            contradiction = await self._refresh()
        if self.settings != self._given.adopting(DEFAULT_SETTINGS):
            log.info("using the control plane's settings: %s", _summary(self.plan))

    async def until_outdated(self, log: logging.Logger) -> str:
        """Return the reason if a control plane that was down starts with other settings."""
        used = self.settings
        while not self._is_confirmed:
            await asyncio.sleep(STATUS_INTERVAL_S)
            if contradiction := await self._refresh():
                raise UsageError(contradiction)
            if self.settings != used:
                return f"the control plane has started with other settings: {_summary(self.plan)}"
        return await self._until_other_network(log)

    async def _until_other_network(self, log: logging.Logger) -> str:
        """Return the reason to follow a later control plane; warn if this node cannot.

        Only another network or address justifies a restart, which interrupts the node's pods.
        """
        used = seen = _network_of(self.settings)
        used_text = self._compared_text = self.settings.text
        while True:
            await asyncio.sleep(STATUS_INTERVAL_S)
            stored = last_settings(self._directory)
            if stored is not None and _network_of(stored) == used:
                if self._given.server is None and stored.server != self.settings.server:
                    return "the control plane has started with another --server"
                if stored.moved_ports != self.settings.moved_ports:
                    return "the control plane has started with other host ports"
                self._warn_of_differences(used_text, stored, log)
            if stored is None or _network_of(stored) == seen:
                continue
            seen = _network_of(stored)
            if seen == used:
                log.info("the control plane has this node's network again")
                continue
            self._last_read = None
            try:
                problem = await self._refresh()
            except UsageError as error:
                problem = str(error)
            if not problem:
                return f"the control plane has started with another network: {_summary(self.plan)}"
            log.warning("cannot follow the control plane to another network: %s", problem)

    def _warn_of_differences(
        self, used_text: str | None, plane: SharedSettings, log: logging.Logger
    ) -> None:
        """Warn once for each cluster file whose network settings are not those of this node."""
        text = plane.text
        try:
            if text is None and plane.file is not None:
                if not os.path.isfile(plane.file):
                    return
                text = read_text_file(plane.file)
            if text == self._compared_text:
                return
            self._compared_text = text
            fields = differing_network_fields(used_text, text)
        except UsageError:
            return  # a file that was not stored can be unreadable here, or partly edited
        if fields:
            log.warning(
                "this node differs from the control plane's cluster file in %s, and keeps its own "
                "settings; restart it with the same cluster file, or with none",
                ", ".join(fields),
            )

    async def _refresh(self) -> str:
        """Adopt the current settings; describe how the node's own contradict them, if they do."""
        self._is_confirmed = await self._is_plane_running()
        if (read := read_settings(self._directory)) != self._last_read:
            self._last_read, self._stored = read, self._with_text(read)
            self.settings = self._adopted()
            self.plan = replace(self._plan(), sockets=self.plan.sockets)
        return "" if self._stored is None else self.settings.contradiction(self._stored)

    def _with_text(self, stored: SharedSettings | None) -> SharedSettings | None:
        """Add the text of the control plane's cluster file, if only its path was stored."""
        if stored is None or stored.file is None or stored.text is not None:
            return stored
        if os.path.isfile(stored.file):
            return stored._replace(text=read_file(stored.file))
        if not self._given.text:
            raise UsageError(
                f"the control plane's cluster file is not at {stored.file}, and was not stored "
                "because it may contain a password; pass it to this node too"
            )
        return stored

    def _adopted(self) -> SharedSettings:
        plane = self._stored or DEFAULT_SETTINGS
        settings = next(self._usable(plane)).adopting(plane)
        access = settings.etcd_access
        if access.user and access != self._given.etcd_access:
            in_file = stated_text(settings.text, "etcd", "password") or ""
            access = replace(access, password=os.environ.get(PASSWORD_VARIABLE, in_file))
            if not access.password and not networks.find(str(settings.network)).discovers_nodes:
                raise UsageError(
                    f"the control plane uses the etcd user {access.user!r}, whose password is not "
                    f"stored; set {PASSWORD_VARIABLE}, or pass --user"
                )
        return settings._replace(etcd_access=access)

    def _usable(self, plane: SharedSettings) -> Iterator[SharedSettings]:
        """Yield the node's options, with as much of an edited cluster file as it can use."""
        given = self._given
        if given.text == plane.text or not is_stored_file(given.file, plane):
            yield given
        # The control plane's options override the network in the file, also after an edit of nodes.
        overridden = given._replace(
            network=given.network or plane.network, ip_family=given.ip_family or plane.ip_family
        )
        for candidate in (given, overridden) if _differ_only_in_nodes(given, plane) else (given,):
            settings = candidate.adopting(plane)
            with contextlib.suppress(UsageError):
                spec = spec_with(self._name, settings, is_open=self._is_open)
                check_restart(stored_values(self._directory), spec)
                if not settings.contradiction(plane):
                    yield candidate
        yield given._replace(file=None, text=None, topology=None)

    def _plan(self) -> ClusterPlan:
        try:
            return plan_with(self._name, self.settings, is_open=self._is_open)
        except UsageError:
            # The fields of an adopted cluster file may not exist in another network.
            if self._stored and (contradiction := self.settings.contradiction(self._stored)):
                raise UsageError(contradiction) from None
            raise

    async def _is_plane_running(self) -> bool:
        """Return whether the control plane responds; raises if it has another version."""
        try:
            async with (
                asyncio.timeout(RESPONSE_TIMEOUT_S),
                ServerClient(self.plan.socket("controlplane")) as client,
            ):
                await client.status()
        except OtherVersionError as error:
            raise with_remedy(error, ClusterDirectory(self._name)) from None
        except PodwireError, TimeoutError:
            return False
        return True

    async def _wait_for_credentials(self, timeout_s: float, log: logging.Logger) -> None:
        """Wait for the kubeconfig, which the control plane writes last."""
        kubeconfig, deadline = self.plan.kubeconfig, time.monotonic() + timeout_s
        if not kubeconfig.exists():
            log.info("waiting for the control plane to write %s", kubeconfig)
        while not kubeconfig.exists():
            if time.monotonic() >= deadline:
                raise UsageError(
                    f"{kubeconfig} does not exist after {timeout_s:g} s; is the control plane "
                    "running with the same PODWIRE_HOME and cluster name?"
                )
            await asyncio.sleep(POLL_S)


def _given_to_node(args: argparse.Namespace) -> tuple[str, SharedSettings]:
    """Call ``given_settings``, but omit the control plane's file if it has become unusable."""
    try:
        return given_settings(args)
    except UsageError as error:
        name, given = given_settings(argparse.Namespace(**{**vars(args), "file": None}))
        plane = last_settings(cluster_directory(name))
        if plane is None or not is_stored_file(args.file, plane):
            raise
        warning = f"{error}; using the content that the control plane started with"
        print(f"podwire: warning: {warning}", file=sys.stderr, flush=True)
        return name, given


def _differ_only_in_nodes(given: SharedSettings, plane: SharedSettings) -> bool:
    """Return whether two cluster files are equal apart from ``nodes``."""
    # A new entry concerns only its node, which can use it before the control plane does.
    ours, theirs = ({**parse_cluster_file(each.text), "nodes": None} for each in (given, plane))
    return ours == theirs


def _network_of(settings: SharedSettings) -> tuple[object, ...]:
    """Return the settings for whose change a node restarts."""
    return (*settings.network_options, settings.topology, settings.policies_by_default)


def _summary(plan: ClusterPlan) -> str:
    spec = plan.spec
    return f"{spec.network.name}, {spec.ip_family}, etcd at {', '.join(plan.etcd_endpoints)}"
