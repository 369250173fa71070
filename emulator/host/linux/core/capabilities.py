"""The capabilities that root of a container keeps (linux/capability.h).

They apply only to resources that the container's namespaces own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

NAMES: Final = (
    *("CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID"),
    *("SETPCAP", "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW"),
    *("IPC_LOCK", "IPC_OWNER", "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT"),
    *("SYS_ADMIN", "SYS_BOOT", "SYS_NICE", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD"),
    *("LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP", "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG"),
    *("WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF", "CHECKPOINT_RESTORE"),
)
# Those that Docker and containerd leave to root.
DEFAULT: Final = (
    *("CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID", "SETPCAP"),
    *("NET_BIND_SERVICE", "NET_RAW", "SYS_CHROOT", "MKNOD", "AUDIT_WRITE", "SETFCAP"),
)
ALL: Final = "ALL"


def capabilities(add: Iterable[str] = (), drop: Iterable[str] = ()) -> list[int]:
    """The numbers of those that are left; raises ValueError for a name that Linux does not have."""
    added, dropped = _names(add), _names(drop)
    kept = set() if ALL in dropped else {*DEFAULT} - dropped
    kept |= {*NAMES} - dropped if ALL in added else added
    return sorted(NAMES.index(name) for name in kept)


def _names(given: Iterable[str]) -> set[str]:
    found = {name.upper().removeprefix("CAP_") for name in given}
    if unknown := found - {*NAMES, ALL}:
        raise ValueError(f"unknown capability to add: CAP_{min(unknown)}")
    return found
