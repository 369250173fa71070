"""Reads stopped clusters from their directories, and prepares them to be resumed."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Final

from podwire.agents.networks import from_argument, is_file, is_known
from podwire.cluster.spec.conflicts import spec_warnings
from podwire.cluster.state.contents import RECORD, REJECTION, ROSTER
from podwire.cluster.state.directory import DISPOSABLE, PKI
from podwire.cluster.state.home import home
from podwire.cluster.state.retention import Start, Traces, decide_start, name_aside
from podwire.cluster.state.version_skew import find_skew
from podwire.emulator.base.commands import Command, needs_name, suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import flush_to_disk, replace_file
from podwire.emulator.host.server_programs import version_in

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.request import Record, Request
    from podwire.cluster.spec.restart_decision import Conflict
    from podwire.cluster.state.directory import ClusterDirectory

# These three are relative to a node's root directory.
_CNI_FOLDERS: Final = ("etc/cni/net.d", "etc/kubernetes/cni/net.d")
PROVISIONED_VOLUMES: Final = "opt/local-path-provisioner"
_POD_IPS: Final = "var/lib/cni/networks"


def read_record(directory: Path) -> Record | None:
    """The record in a cluster's directory; None if there is none, as in those of early versions."""
    from podwire.cluster.spec.request import Record

    try:
        text = (directory / RECORD).read_text()
    except OSError, ValueError:
        return None
    record = Record.parse(text, directory.name)
    if record is None or record.request.network is None:
        return record
    network = from_argument(record.request.network)
    return record._replace(request=record.request._replace(network=network))


def stored_request(directory: Path) -> Request | None:
    """Return what a cluster that can resume was started with; None if that is unknown."""
    record = read_record(directory) if has_state(directory) else None
    return None if record is None else record.request


def write_record(directory: Path, record: Record) -> None:
    """Store the record in a cluster's directory; raises OSError."""
    replace_file(directory / RECORD, record.to_json().encode())


def save_to_disk(directory: Path) -> None:
    """Flush the files that a start needs, except the database, which flushes itself.

    Until then a crash of the machine can leave empty files.
    """
    folders = (directory / PKI, directory)
    files = (folder / name for folder in folders for name in _names(folder))
    for path in (*files, *folders, directory.parent):
        with contextlib.suppress(OSError):
            flush_to_disk(path)


def is_member(directory: Path) -> bool:
    """True for the directory of a machine that has joined another machine's cluster."""
    record = read_record(directory)
    return record is not None and record.request.first is not None


def has_state(directory: Path) -> bool:
    """True if there is something to continue: the database, or credentials for an external one."""
    if _names(directory / "etcd") or (directory / ROSTER).exists():
        return True
    record = read_record(directory)
    return record is not None and bool(record.request.etcd_endpoints)


def holds_user_data(directory: Path) -> bool:
    """True for a cluster, running or stopped, unless it was made to be thrown away."""
    if (directory / DISPOSABLE).exists():
        return False
    return has_state(directory) or _has_node_files(directory)


def reject_existing(directory: Path) -> None:
    """Raise UsageError if an empty cluster in ``directory`` would delete one that the user has."""
    if holds_user_data(directory):
        raise UsageError(
            f"cluster {directory.name!r} already exists and was not changed; choose another name, "
            f"or remove it with 'podwire down --name {directory.name}'"
        )


def _has_node_files(directory: Path) -> bool:
    """True if a node has run; any of its directories can be a volume."""
    nodes = directory / "nodes"
    return any(_names(nodes / node) for node in _names(nodes))


def record_rejection(directory: Path, reason: str | None) -> None:
    """Store why the cluster rejected this machine, for ``how_to_go_on``; None if it accepts it."""
    with contextlib.suppress(OSError):
        if reason is None:
            (directory / REJECTION).unlink()
        else:
            replace_file(directory / REJECTION, reason.encode())


def how_to_go_on(directory: Path) -> str:
    """What users can do with a cluster that is not running, for messages."""
    name = directory.name
    with contextlib.suppress(OSError):
        reason = (directory / REJECTION).read_text(errors="replace")
        return f"{reason}; 'podwire down --name {name}' removes this machine's files"
    up = Command("podwire up", (), name if needs_name(name) else "")
    command = f"{up}' with its cluster file and options"
    if read_record(directory) is not None:
        command = f"podwire start --name {name}'"
    return f"'{command} resumes it, 'podwire down --name {name}' removes it"


def open_directory(
    directory: ClusterDirectory, wanted: ClusterSpec, *, fresh: bool
) -> tuple[Start, str]:
    """Prepare the directory, which is locked, for ``wanted``; returns how it starts.

    The text is a notice for the user, "" for a new cluster.  Raises UsageError.
    """
    # Short commands such as ``status`` import this module, and need no model of the cluster.
    from podwire.cluster.spec.plan import underlay_warnings

    name, path = directory.name, directory.path
    stored: ClusterSpec | Traces | None = None
    before_changes: ClusterSpec | None = None
    if not fresh and not has_state(path) and _has_node_files(path):
        # Its components were started one by one, or the record of its external etcd is damaged.
        raise UsageError(
            f"{path / 'nodes'} contains the volumes and other files of an earlier cluster "
            f"{name!r}, which 'podwire up' cannot resume; choose another name, or delete them with "
            "--fresh"
        )
    if not fresh and has_state(path):
        record = read_record(path)
        stored = _traces(path)
        if record is not None:
            # It fails if the network belongs to a package that is no longer installed.
            with contextlib.suppress(UsageError):
                stored = record.request.spec()
                before_changes = record.request._replace(changed_nodes=()).spec()
    # The cluster file does not know of nodes that were added or removed.
    if before_changes is not None and before_changes.nodes == wanted.nodes:
        stored = before_changes
    if stored is not None and (decision := decide_start(stored, wanted)).conflicts:
        raise conflict(path, f"differs in {' and '.join(decision.fields)}", decision.conflicts[0])
    start = Start.EMPTY if stored is None else Start.RESUMED
    warnings = spec_warnings(wanted) + underlay_warnings()
    warning = "".join(f"\nWarning: {text}." for text in warnings)
    if start is Start.RESUMED:
        _reject_other_control_plane(path, wanted)
        directory.reopen(wanted.components())
        if is_member(path):
            return start, f"This machine's part of cluster {name!r} resumes, as after a reboot."
        notice = (
            f"Cluster {name!r} resumes with all its objects, as after a reboot: pods restart at "
            f"their addresses.\n'{suggest('up', '--fresh')}' deletes its objects and volumes."
        )
        return start, notice + warning
    directory.make(wanted.components())
    return start, warning.lstrip()


def conflict(directory: Path, problem: str, first: Conflict | None = None) -> UsageError:
    """Return the error for options that the stored cluster cannot resume with."""
    reason = "" if first is None else f"{first}. "
    return UsageError(
        f"the stored cluster {directory.name!r} {problem}, and was not changed: {reason}"
        f"{how_to_go_on(directory)}; to start an empty one, add --fresh, which deletes the stored "
        "one, or choose another --name"
    )


def _reject_other_control_plane(directory: Path, wanted: ClusterSpec) -> None:
    """Raise UsageError if the wanted control plane cannot open the stored cluster."""
    record = read_record(directory)
    if record is None:
        return  # the lock in etcd makes the same check
    skew = find_skew(record.kubernetes_version, version_in(wanted.kubernetes))
    if skew is not None:
        name = directory.name
        raise UsageError(
            f"the stored cluster {name!r} {skew.reason}; resume it with 'podwire start --name "
            f"{name}' or {skew.remedy}, choose another name, or delete it with 'podwire down "
            f"--name {name}'"
        )


def move_aside(directory: ClusterDirectory) -> str:
    """Rename the stored cluster in a locked directory; returns its new name."""
    # Next to the directories are files such as .NAME.lock.
    taken = (entry.strip(".").partition(".")[0] for entry in _names(home()))
    aside = name_aside(directory.name, taken)
    directory.move_to(aside)
    return aside


def with_changed_nodes(directory: Path, request: Request) -> Request:
    """The request of a resumed cluster, with the nodes that it had when it stopped."""
    record = read_record(directory)
    changed = () if record is None else record.request.changed_nodes
    return request._replace(changed_nodes=changed)


def _traces(directory: Path) -> Traces:
    """Read what the nodes' files reveal."""
    nodes = _names(directory / "nodes")
    networks, pod_ips = set(), set()
    for node in nodes:
        root = directory / "nodes" / node
        for folder in _CNI_FOLDERS:
            for file in _names(root / folder):
                network = file.partition("-")[2].rpartition(".")[0]  # 10-flannel.conflist
                if is_file(network) or is_known(network):
                    networks.add(network)
        for network in _names(root / _POD_IPS):
            pod_ips |= {ip for ip in _names(root / _POD_IPS / network) if ip[:1].isdecimal()}
    return Traces(frozenset(nodes), frozenset(networks), frozenset(pod_ips))


def _names(folder: Path) -> list[str]:
    """The names in a directory; none if it cannot be read."""
    with contextlib.suppress(OSError):
        return sorted(os.listdir(folder))
    return []
