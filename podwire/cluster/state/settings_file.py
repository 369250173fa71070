"""Stores the settings of a separately started control plane, for its nodes.

It also keeps a copy of the cluster's record, with which they check edits without asking etcd.
"""

from __future__ import annotations

import json
import os
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.cluster.spec.request import with_absolute_files
from podwire.cluster.spec.restart_decision import ClusterRecord
from podwire.cluster.spec.shared_settings import SharedSettings
from podwire.cluster.state.contents import ADDRESSES
from podwire.cluster.state.directory import report_unwritable
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.etcd.core.access import EtcdAccess

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from podwire.cluster.spec.plan import ClusterPlan

_FILE: Final = f"{ADDRESSES}/controlplane.json"
_RECORD: Final = f"{ADDRESSES}/record.json"


def write_settings(plan: ClusterPlan, settings: SharedSettings) -> None:
    """Store the settings without their secrets; raise UsageError."""
    directory = plan.directory
    document = settings.without_secrets()._asdict()
    if settings.topology is None:
        del document["topology"]
    if not settings.moved_ports:
        del document["moved_ports"]
    if not settings.follows_manifests:
        del document["follows_manifests"]
    document["file"] = settings.file and os.path.realpath(settings.file)
    document["etcd_access"] = with_absolute_files(plan.spec.etcd_access).shown()
    with report_unwritable(directory):
        (directory / ADDRESSES).mkdir(mode=0o700, exist_ok=True)
        replace_file(directory / _FILE, json.dumps(document, indent=2).encode() + b"\n")


def copy_record(directory: Path, record: ClusterRecord) -> None:
    """Store the record that etcd has; raise UsageError."""
    with report_unwritable(directory):
        replace_file(directory / _RECORD, record.encode())


def stored_values(directory: Path) -> Mapping[str, object]:
    """Return the settings in the last copy of the record; none if that is missing or damaged."""
    try:
        record = ClusterRecord.decode((directory / _RECORD).read_bytes())
    except OSError:
        return {}
    return {} if record is None else record.settings


def last_settings(directory: Path) -> SharedSettings | None:
    """Return the settings of the last run; None if they are missing or damaged."""
    try:
        return read_settings(directory)
    except UsageError:
        return None


def read_settings(directory: Path) -> SharedSettings | None:
    """Return the stored settings, or None if there are none; raise UsageError if unreadable."""
    path = directory / _FILE
    if not os.path.exists(path):
        return None
    try:
        document = json.loads(path.read_bytes())
        texts = {key: document[key] for key in ("file", "text", "network", "ip_family", "server")}
        if not all(isinstance(value, str | None) for value in texts.values()):
            raise TypeError("expected strings")
        if texts["network"] is not None:
            texts["network"] = networks.from_argument(texts["network"])
        return SharedSettings(
            etcd_endpoints=tuple(map(str, document["etcd_endpoints"])),
            etcd_access=EtcdAccess(**document["etcd_access"]),
            topology=dict(document.get("topology", {})) or None,
            moved_ports=tuple((int(old), int(new)) for old, new in document.get("moved_ports", ())),
            policies_by_default=bool(document.get("policies_by_default", False)),
            follows_manifests=bool(document.get("follows_manifests", False)),
            **texts,
        )
    except (OSError, ValueError, TypeError, KeyError) as error:
        raise UsageError(
            f"{path}: cannot be read ({error}); restart the control plane, which writes it"
        ) from None
