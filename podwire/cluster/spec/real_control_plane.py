"""The setting ``kubernetes``: the directory with the programs of a real control plane.

The setting makes Podwire run programs, so the text of a cluster file is never enough to enable it.
Only the option ``kubernetes`` does.  ``podwire up`` and ``podwire.Cluster`` copy the field of the
file that the user named into that option.  Any other text that has the field, such as a lesson's,
is rejected.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.server_programs import minor_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.base.eras import Era
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.spec.fields import Fields
    from podwire.etcd.core.access import EtcdAccess

# Before this minor version, kube-apiserver keeps its ClusterIPs in a bitmap of limited size.
_LARGE_RANGES_MINOR: Final = 34
_MAX_BITMAP_BITS: Final = 20


def absolute_directory(directory: object, base: str = "") -> str:
    """Expand ``~``, and resolve a directory against ``base`` or else the working directory.

    The empty text, which selects the built-in control plane, stays empty.  Raises UsageError.
    """
    path = os.fspath(directory) if isinstance(directory, os.PathLike) else directory
    if not isinstance(path, str) or "\0" in path:
        raise UsageError(f"kubernetes: expected the path of a directory, got {directory!r}")
    return path and os.path.abspath(os.path.join(base, os.path.expanduser(path)))


def read_kubernetes(top: Fields, option: str | None) -> str:
    """Return the option's absolute directory, or "" for the built-in control plane."""
    in_file = top.text("kubernetes", "")
    if option is not None:
        return absolute_directory(option)
    if in_file:
        raise UsageError(
            "kubernetes: not supported here, because only 'podwire up' and podwire.Cluster run a "
            "real control plane; remove the field to use the built-in one"
        )
    return ""


def check_combination(era: Era, etcd: EtcdAccess, *, spans_machines: bool) -> None:
    """Raise UsageError for a setting that needs the built-in control plane."""
    if era.name != MODERN.name:
        raise UsageError(
            f"kubernetes: cannot be combined with the era {era.name}, whose API only the built-in "
            f"control plane has; use --era {MODERN.name}, or the built-in control plane"
        )
    if spans_machines:
        raise UsageError(
            "kubernetes: cannot be combined with --listen, because a cluster on many machines "
            "needs the built-in control plane; remove either"
        )
    if etcd.user:
        raise UsageError(
            "kubernetes: cannot be combined with --user (etcd.user), because kube-apiserver cannot "
            "log in to etcd with a password; use a client certificate (--cert and --key)"
        )


def check_service_ranges(ranges: Iterable[Prefix], version: str) -> None:
    """Raise UsageError for a ``serviceCIDR`` that the kube-apiserver of this version rejects."""
    if minor_of(version) >= _LARGE_RANGES_MINOR:
        return
    for prefix in ranges:
        shortest = prefix.width - _MAX_BITMAP_BITS
        if prefix.length < shortest:
            raise UsageError(
                f"serviceCIDR: {prefix} is too large for Kubernetes {version}; use /{shortest} or "
                f"a smaller range, or Kubernetes 1.{_LARGE_RANGES_MINOR}"
            )
