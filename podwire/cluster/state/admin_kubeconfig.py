"""Updates the kubeconfig in a cluster's directory, which users change with ``kubectl config``."""

from __future__ import annotations

import stat
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.output_file import write_output_file
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    from pathlib import Path

# Each list of a kubeconfig, and the key of an entry's fields.
_LISTS: Final = {"clusters": "cluster", "users": "user", "contexts": "context"}


def update_kubeconfig(path: Path, text: bytes, previous: bytes) -> None:
    """Write the cluster's kubeconfig; ``previous`` is what the last start wrote, or empty.

    Entries that the user added stay, as does the namespace of the cluster's context.  Raises
    OSError, or UsageError if the file is no kubeconfig.
    """
    if not (path.exists() or path.is_symlink()):
        replace_file(path, text)  # without a sync, which would delay every new cluster
        return
    found = path.read_bytes() if path.exists() and stat.S_ISREG(path.stat().st_mode) else None
    if found and found not in (previous, text):
        text = _merged(path, found, text, previous)
    if found != text:
        write_output_file(path, text, private=True)


def _merged(path: Path, found: bytes, text: bytes, previous: bytes) -> bytes:
    import yaml

    from podwire.emulator.kube.manifests.writer.documents import write_yaml

    new, old = yaml.safe_load(text), yaml.safe_load(previous) or {}
    try:
        document: dict[str, Any] = yaml.safe_load(found) or {}
        for key, field in _LISTS.items():
            (ours,) = new[key]
            # A cluster that was moved aside had another name.
            names = {entry["name"] for entry in (ours, *old.get(key, ()))}
            entries = document.get(key) or []
            for entry in entries:
                if key == "contexts" and entry["name"] in names:
                    ours[field] = {**(entry.get(field) or {}), **ours[field]}
            new[key] = [ours, *(entry for entry in entries if entry["name"] not in names)]
    except yaml.YAMLError, AttributeError, KeyError, TypeError:
        raise UsageError(f"{path}: is not a valid kubeconfig; repair or delete it") from None
    return write_yaml({**document, **new}).encode()
