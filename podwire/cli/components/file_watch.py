"""Notices edits of the cluster file and the network file that a component started from.

An edit is only reported, because a restart interrupts pods and editors save unfinished work.
"""

from __future__ import annotations

import ast
import asyncio
import contextlib
import os
import signal
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.cli.components.cluster_options import network_option, spec_with
from podwire.cli.components.refusals import check_restart
from podwire.cluster.client.edits import RESTART_SIGNAL, describe_edits
from podwire.cluster.spec.cluster_file import parse_cluster_file, stated_text
from podwire.cluster.spec.request import topology_option
from podwire.cluster.spec.shared_settings import stated_endpoints, stated_network
from podwire.cluster.spec.topology_field import with_file
from podwire.cluster.state.settings_file import stored_values
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import decode_text, read_bytes

if TYPE_CHECKING:
    import argparse
    import logging
    from pathlib import Path

    from podwire.cli.components.fault_switch import FaultSwitch
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.shared_settings import SharedSettings
    from podwire.emulator.host.control.supervisor_messages import Edit

POLL_S: Final = 1.0
_REPLACED: Final = "it was replaced or deleted, and its mount still has the old content"


class WatchedFile:
    """A file, and the ``edit`` by which it differs from what the component uses, if any."""

    kind = ""

    def __init__(self, path: str) -> None:
        self._path = path
        # Components may have reached the file by different paths.
        self.name = os.path.realpath(path)
        self.edit: Edit | None = None
        # The result of the last ``_read``, and the result that ``edit`` describes.
        self._last_read: bytes | str | None = None
        self._judged: bytes | str | None = None

    def poll(self) -> bool:
        """Update ``edit``; return whether there is something new to report."""
        earlier, self._last_read = self._last_read, self._read()
        # An editor may be in the middle of saving, so the content must be the same twice.
        if self._last_read != earlier or self._last_read == self._judged:
            return False
        before, self._judged = self.edit, self._last_read
        self.edit = self._judge(self._judged)
        return self.edit is not None or before is not None

    def check_restart(self) -> None:
        """Raise UsageError if the component could not start with the file."""
        if self.edit and self.edit["error"]:
            raise UsageError(f"{self.name}: {self.edit['error']}")

    def _read(self) -> bytes | str:
        """Return the content, or the reason why it is unknown."""
        try:
            # Only a mount of the file itself keeps a path to a file without links.
            return _REPLACED if os.stat(self._path).st_nlink == 0 else read_bytes(self._path)
        except OSError as error:
            return error.strerror or str(error)
        except UsageError as error:
            return str(error)

    def _judge(self, content: bytes | str) -> Edit | None:
        edit: Edit = {"kind": self.kind, "file": self.name, "error": "", "note": ""}
        if isinstance(content, str):
            edit["note" if content == _REPLACED else "error"] = content
            return edit
        try:
            if self._is_equivalent(content):
                return None
            edit["note"] = self._check(content)
        except UsageError as error:
            edit["error"] = " ".join(str(error).split())
        return edit

    def _is_equivalent(self, content: bytes) -> bool:
        """Return whether only comments and layout differ; raises UsageError."""
        raise NotImplementedError

    def _check(self, content: bytes) -> str:
        """Raise UsageError if a restart would fail; return what it would not apply."""
        return ""


class NetworkSource(WatchedFile):
    """A network's Python file.  Its new code runs only when the user asks for a restart."""

    kind = "network file"

    def __init__(self, path: str) -> None:
        super().__init__(path)
        self._used = self._read()

    def is_untouched(self) -> bool:
        """Return whether loading the network again would run no new code."""
        return self._read() == self._used

    def check_restart(self) -> None:
        networks.load(networks.NetworkFile(self._path))

    def _is_equivalent(self, content: bytes) -> bool:
        return content == self._used or _syntax_tree(content) == _syntax_tree(self._used)


def _syntax_tree(source: bytes | str) -> str:
    try:
        return ast.dump(ast.parse(source))
    except SyntaxError as error:
        raise UsageError(f"line {error.lineno}: {error.msg}") from None
    except (ValueError, RecursionError, MemoryError) as error:
        raise UsageError(f"cannot be parsed: {error}") from None


class ClusterFile(WatchedFile):
    """The cluster file of the ``used`` settings; ``args`` has the component's options."""

    kind = "cluster file"

    def __init__(
        self,
        args: argparse.Namespace,
        used: SharedSettings,
        directory: Path,
        network: NetworkSource | None,
    ) -> None:
        super().__init__(str(used.file))
        self._args = args
        self._used = used
        self._directory = directory
        self._network = network

    def _is_equivalent(self, content: bytes) -> bool:
        text, used = decode_text(content, self._path), self._used.text
        return text == used or parse_cluster_file(text) == parse_cluster_file(used)

    def _check(self, content: bytes) -> str:
        args, used, text = self._args, self._used, decode_text(content, self._path)
        if not args.cluster and stated_text(text, "name") != stated_text(used.text, "name"):
            raise UsageError("name: a running cluster cannot be renamed")
        # A field that was not edited may be overridden by an option of the control plane.
        network, family = (
            None if new == old else new
            for new, old in zip(stated_network(text), stated_network(used.text), strict=True)
        )
        topology = topology_option(with_file(args.topology, args.topology_file), self._path, text)
        settings = used._replace(
            text=text,
            network=args.network or network or used.network,
            ip_family=args.ip_family or family or used.ip_family,
            topology=topology or used.topology,
        )
        if self._network is None or self._network.is_untouched():
            spec = spec_with(self._directory.name, settings, is_open=args.is_open)
            check_restart(stored_values(self._directory), spec)
        if network and network != settings.network:
            return f"{network_option()} overrides its network.type"
        if family and family != settings.ip_family:
            return "--ip-family overrides its ipFamily"
        if args.etcd_endpoints and stated_endpoints(text) != stated_endpoints(used.text):
            return "--etcd-endpoints overrides its etcd.endpoints"
        return ""


def files_of(args: argparse.Namespace, used: SharedSettings, directory: Path) -> list[WatchedFile]:
    """Return the files of some settings, except pipes and those that only another host has."""
    network = None
    if isinstance(used.network, networks.NetworkFile):
        network = NetworkSource(used.network)
    files: list[WatchedFile] = [network] if network else []
    if used.file and os.path.isfile(os.path.realpath(used.file)):
        files.append(ClusterFile(args, used, directory, network))
    return files


async def watch_files(
    files: list[WatchedFile], plan: ClusterPlan, switch: FaultSwitch, log: logging.Logger
) -> str:
    """Log and record each edit; return the reason to restart when the user asks for that."""
    number, is_asked = signal.Signals[f"SIG{RESTART_SIGNAL}"], asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(number, is_asked.set)
    switch.record_files({file.name: None for file in files})
    while True:
        must_restart = is_asked.is_set()
        # The user has finished saving by the time of the signal.
        changed = [file for file in files * (2 if must_restart else 1) if file.poll()]
        if changed:
            switch.record_files({file.name: file.edit for file in files})
        for file in changed:
            if file.edit is None:
                log.info("the %s %s matches the running settings again", file.kind, file.name)
            else:
                log.warning("%s", *describe_edits([file.edit], plan.directory))
        if must_restart:
            is_asked.clear()
            try:
                for file in files:
                    file.check_restart()
            except UsageError as error:
                log.warning("not restarting: %s", error)
            else:
                # The new process inherits this, so a repeated signal cannot end it as it starts.
                signal.signal(number, signal.SIG_IGN)
                return f"received {number.name}"
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(is_asked.wait(), POLL_S)
