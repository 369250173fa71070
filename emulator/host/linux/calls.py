"""ctypes wrappers for system calls, whose errors name the call or the file that failed.

``os`` lacks most of them, and builds such as conda's also lack ``pidfd_open`` and ``memfd_create``.
This module and the runner's other imports use only the standard library, for a fast start.
"""

from __future__ import annotations

import ctypes
import os
from typing import Final

# clone(2)
NEWNS: Final = 0x00020000
NEWCGROUP: Final = 0x02000000
NEWUTS: Final = 0x04000000
NEWIPC: Final = 0x08000000
NEWUSER: Final = 0x10000000
NEWPID: Final = 0x20000000
NEWNET: Final = 0x40000000
# mount(2)
MS_RDONLY: Final = 1
MS_NOSUID: Final = 2
MS_NODEV: Final = 4
MS_NOEXEC: Final = 8
MS_REMOUNT: Final = 32
MS_BIND: Final = 4096
MS_REC: Final = 16384
MS_PRIVATE: Final = 1 << 18
MS_SLAVE: Final = 1 << 19
MNT_DETACH: Final = 2
# prctl(2)
PR_SET_PDEATHSIG: Final = 1
PR_SET_DUMPABLE: Final = 4
PR_SET_NAME: Final = 15
PR_CAPBSET_DROP: Final = 24
PR_SET_CHILD_SUBREAPER: Final = 36
PR_SET_NO_NEW_PRIVS: Final = 38
PR_SET_SECCOMP: Final = 22
_PR_CAP_AMBIENT: Final = 47
_PR_CAP_AMBIENT_RAISE: Final = 2
# capget(2)
_CAPABILITY_VERSION_3: Final = 0x20080522
# linux/seccomp.h
SECCOMP_MODE_FILTER: Final = 2
# fcntl(2), and its seals against further seals, shrinking, growing and writing
F_ADD_SEALS: Final = 1033
ALL_SEALS: Final = 1 | 2 | 4 | 8
# shmctl(2)
_IPC_RMID: Final = 0
# memfd_create(2)
_MFD_CLOEXEC: Final = 1
_MFD_ALLOW_SEALING: Final = 2
# The same on all architectures; glibc has functions for them since 2.36.
_SYS_PIDFD_SEND_SIGNAL: Final = 424
_SYS_PIDFD_OPEN: Final = 434

_libc: Final = ctypes.CDLL(None, use_errno=True)


# Defining a structure imports a module, which a container's root does not have.
class _SockFprog(ctypes.Structure):
    _fields_ = (("length", ctypes.c_ushort), ("filter", ctypes.c_char_p))


def _check(result: int, what: str) -> None:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), what)


def pidfd_open(pid: int) -> int:
    """A descriptor that is readable when the process has exited."""
    descriptor: int = _libc.syscall(_SYS_PIDFD_OPEN, pid, 0)
    _check(descriptor, "pidfd_open")
    return descriptor


def pidfd_send_signal(descriptor: int, number: int) -> None:
    """Send a signal to the process of such a descriptor."""
    _check(_libc.syscall(_SYS_PIDFD_SEND_SIGNAL, descriptor, number, None, 0), "pidfd_send_signal")


def memfd_create(name: str) -> int:
    """A file in memory that can be sealed; programs that this one executes do not get it."""
    descriptor: int = _libc.memfd_create(name.encode(), _MFD_CLOEXEC | _MFD_ALLOW_SEALING)
    _check(descriptor, "memfd_create")
    return descriptor


def unshare(flags: int) -> None:
    """Put this process, or with NEWPID its next children, into new namespaces."""
    _check(_libc.unshare(flags), "unshare")


def setns(descriptor: int, kind: int) -> None:
    """Enter the namespace of that kind."""
    _check(_libc.setns(descriptor, kind), "setns")


def mount(source: str, target: str, kind: str = "", flags: int = 0, options: str = "") -> None:
    """Mount a file system, or with MS_BIND a part of one."""
    result = _libc.mount(
        os.fsencode(source),
        os.fsencode(target),
        os.fsencode(kind) or None,
        ctypes.c_ulong(flags),
        os.fsencode(options) or None,
    )
    _check(result, target)


def unmount(target: str) -> None:
    """Take the last mount away from a folder; what still uses it keeps it."""
    _check(_libc.umount2(os.fsencode(target), MNT_DETACH), target)


def pivot_root(new: str, old: str) -> None:
    """Make ``new`` the root of the mount namespace, and put the present one at ``old``."""
    _check(_libc.pivot_root(os.fsencode(new), os.fsencode(old)), new)


def prctl(option: int, value: int) -> None:
    """Change a property of this process."""
    words = (ctypes.c_ulong(each) for each in (value, 0, 0, 0))
    _check(_libc.prctl(option, *words), "prctl")


def keep_capability(number: int) -> None:
    """Make a capability ambient, so that it survives ``execve`` under any user ID."""
    header = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0)
    # The effective, permitted and inheritable sets: first their low words, then the high ones.
    sets = (ctypes.c_uint32 * 6)()
    _check(_libc.capget(header, sets), "capget")
    sets[number // 32 * 3 + 2] |= 1 << number % 32
    _check(_libc.capset(header, sets), "capset")
    words = (ctypes.c_ulong(each) for each in (_PR_CAP_AMBIENT_RAISE, number, 0, 0))
    _check(_libc.prctl(_PR_CAP_AMBIENT, *words), "prctl")


def remove_shared_memory(segment: int) -> None:
    """Remove a shared memory segment of System V."""
    _check(_libc.shmctl(segment, _IPC_RMID, None), "shmctl")


def filter_system_calls(instructions: bytes, count: int) -> None:
    """Install a filter of packed BPF instructions, for this process and its children."""
    program = _SockFprog(count, instructions)
    words = (ctypes.c_ulong(SECCOMP_MODE_FILTER), ctypes.byref(program))
    _check(_libc.prctl(PR_SET_SECCOMP, *words, ctypes.c_ulong(0), ctypes.c_ulong(0)), "seccomp")


def map_ids(inside: tuple[int, int], outside: tuple[int, int]) -> None:
    """In a new user namespace: the one user and group that are known, as (uid, gid)."""
    lines = (
        ("setgroups", "deny"),
        ("uid_map", f"{inside[0]} {outside[0]} 1"),
        ("gid_map", f"{inside[1]} {outside[1]} 1"),
    )
    for name, text in lines:
        with open(f"/proc/self/{name}", "w") as file:
            file.write(text)
