"""The seccomp filter for programs of images, as classic BPF (pure).

Like Docker's default, it denies calls that change the host or have often had vulnerabilities.  If a
container has only one user, calls that change owners also report success: entrypoints use them
before starting a server, and would otherwise fail.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

# linux/audit.h
AUDIT_ARCHES: Final = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}
# name: (x86_64, aarch64); 0 where a machine has no such call.  From asm/unistd_64.h and
# asm-generic/unistd.h.
DENIED: Final = {
    "acct": (163, 89),
    "add_key": (248, 217),
    "bpf": (321, 280),
    "clock_adjtime": (305, 266),
    "clock_settime": (227, 112),
    "delete_module": (176, 106),
    "fanotify_init": (300, 262),
    "finit_module": (313, 273),
    "fsconfig": (431, 431),
    "fsmount": (432, 432),
    "fsopen": (430, 430),
    "fspick": (433, 433),
    "init_module": (175, 105),
    "io_uring_enter": (426, 426),
    "io_uring_register": (427, 427),
    "io_uring_setup": (425, 425),
    "ioperm": (173, 0),
    "iopl": (172, 0),
    "kexec_file_load": (320, 294),
    "kexec_load": (246, 104),
    "keyctl": (250, 219),
    "mount": (165, 40),
    "mount_setattr": (442, 442),
    "move_mount": (429, 429),
    "name_to_handle_at": (303, 264),
    "open_by_handle_at": (304, 265),
    "open_tree": (428, 428),
    "perf_event_open": (298, 241),
    "pivot_root": (155, 41),
    "process_vm_readv": (310, 270),
    "process_vm_writev": (311, 271),
    "quotactl": (179, 60),
    "reboot": (169, 142),
    "request_key": (249, 218),
    "setdomainname": (171, 162),
    "sethostname": (170, 161),
    "setns": (308, 268),
    "settimeofday": (164, 170),
    "swapoff": (168, 225),
    "swapon": (167, 224),
    "syslog": (103, 116),
    "umount2": (166, 39),
    "unshare": (272, 97),
    "userfaultfd": (323, 282),
    "vhangup": (153, 58),
}
CHOWN: Final = {"chown": (92, 0), "fchown": (93, 55), "fchownat": (260, 54), "lchown": (94, 0)}
PRETENDED: Final = {
    **CHOWN,
    "setfsgid": (123, 152),
    "setfsuid": (122, 151),
    "setgid": (106, 144),
    "setgroups": (116, 159),
    "setregid": (114, 143),
    "setresgid": (119, 149),
    "setresuid": (117, 147),
    "setreuid": (113, 145),
    "setuid": (105, 146),
}
CLONE: Final = (56, 220)
CLONE3: Final = (435, 435)
# x32 has x86_64's architecture, and numbers from here on: the same calls past every comparison.
X32: Final = 0x40000000
# Flags of clone(2) that make a namespace.
NEW_NAMESPACES: Final = 0x7E020000
# linux/bpf_common.h: BPF_LD|BPF_W|BPF_ABS, BPF_JMP with BPF_JEQ, BPF_JGE and BPF_JSET, BPF_RET
LOAD, IF_EQUAL, IF_AT_LEAST, IF_SET, RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
# linux/seccomp.h; the low half is the error, and 0 is success.
ALLOW, ERROR = 0x7FFF0000, 0x00050000
EPERM, ENOSYS = 1, 38
# Offsets in struct seccomp_data.
NUMBER, ARCH, FIRST_ARGUMENT = 0, 4, 16


class Instruction(NamedTuple):
    """struct sock_filter; the jumps count instructions after the next."""

    code: int
    if_true: int
    if_false: int
    value: int


def filter_of(machine: str, *, pretends: bool) -> list[Instruction]:
    """The filter for programs on ``machine``, as ``uname -m`` prints it; KeyError for others.

    With ``pretends`` changes of owners succeed without effect.
    """
    arch = AUDIT_ARCHES[machine]
    column = list(AUDIT_ARCHES).index(machine)
    results = [(numbers[column], EPERM) for numbers in DENIED.values()]
    if pretends:
        results += [(numbers[column], 0) for numbers in PRETENDED.values()]
    # A filter cannot read clone3's flags, which are in memory.  On ENOSYS, libc uses clone.
    results.append((CLONE3[column], ENOSYS))
    made = [
        Instruction(LOAD, 0, 0, ARCH),
        Instruction(IF_EQUAL, 1, 0, arch),
        Instruction(RETURN, 0, 0, ERROR | ENOSYS),
        Instruction(LOAD, 0, 0, NUMBER),
        Instruction(IF_AT_LEAST, 0, 1, X32),
        Instruction(RETURN, 0, 0, ERROR | ENOSYS),
    ]
    for number, error in results:
        if number:
            made.append(Instruction(IF_EQUAL, 0, 1, number))
            made.append(Instruction(RETURN, 0, 0, ERROR | error))
    return [
        *made,
        Instruction(IF_EQUAL, 0, 3, CLONE[column]),
        Instruction(LOAD, 0, 0, FIRST_ARGUMENT),
        Instruction(IF_SET, 0, 1, NEW_NAMESPACES),
        Instruction(RETURN, 0, 0, ERROR | EPERM),
        Instruction(RETURN, 0, 0, ALLOW),
    ]


def chown_filter_of(machine: str) -> list[Instruction]:
    """Return a filter that only lets ``chown`` succeed without effect; see ``filter_of``."""
    arch = AUDIT_ARCHES[machine]
    column = list(AUDIT_ARCHES).index(machine)
    made = [
        Instruction(LOAD, 0, 0, ARCH),
        Instruction(IF_EQUAL, 1, 0, arch),
        Instruction(RETURN, 0, 0, ALLOW),
        Instruction(LOAD, 0, 0, NUMBER),
    ]
    for numbers in CHOWN.values():
        if numbers[column]:
            made.append(Instruction(IF_EQUAL, 0, 1, numbers[column]))
            made.append(Instruction(RETURN, 0, 0, ERROR))
    return [*made, Instruction(RETURN, 0, 0, ALLOW)]


def packed(instructions: list[Instruction]) -> bytes:
    """Return the instructions as an array of ``struct sock_filter``."""
    return b"".join(struct.pack("=HBBI", *each) for each in instructions)
