"""Processes that the runner starts in a sandbox: containers, and further programs in them.

The node specifies the mounts; this module only sets up the process.  A container's first process is
PID 1 of a dedicated PID namespace, so all others terminate with it.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import json
import os
import signal
import socket
import struct
import termios
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn

from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.confinement import Rights, confine
from podwire.emulator.host.linux.image_roots import ImageRoot, mount_image
from podwire.emulator.host.linux.program import PYTHON_IGNORES, find_program

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

# The namespaces of a container in addition to the sandbox's.
OWN: Final = calls.NEWNS | calls.NEWCGROUP
ALL: Final = OWN | calls.NEWNET | calls.NEWUTS | calls.NEWIPC
# asm-generic/ioctls.h
TIOCSPTLCK, TIOCGPTN = 0x40045431, 0x80045430
DEFAULT_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# What the runner ignores, and programs do not expect.
RESET: Final = (*PYTHON_IGNORES, signal.SIGINT, signal.SIGHUP, signal.SIGTERM)
MAX_REPORT: Final = 65536


class Started(NamedTuple):
    """A process by its number in the runner's PID namespace; ``terminal`` is its master, or -1."""

    pid: int
    terminal: int


class Program(NamedTuple):
    """The program to execute, as the node sends it to the runner."""

    argv: Sequence[str]
    env: Mapping[str, str]
    cwd: str = "/"
    tty: bool = False
    # The directory of its cgroup, "" for the runner's.
    group: str = ""
    # The fields of ``Rights`` for an image's program; None for programs of the host.
    rights: Mapping[str, Any] | None = None
    # The capabilities that a host program keeps even in root's cluster, where its user is unmapped.
    capabilities: Sequence[int] = ()


def make_root(
    root: str, mounts: Sequence[Mapping[str, Any]], image: Mapping[str, Any] | None = None
) -> None:
    """Do these mounts in a new mount namespace, and make ``root`` its ``/`` unless that is "".

    With ``image``, the fields of an ImageRoot, that is the root.
    """
    calls.unshare(OWN)
    calls.mount("none", "/", flags=calls.MS_REC | calls.MS_PRIVATE)
    for each in mounts:
        calls.mount(**each)
    if image is not None:
        root = mount_image(ImageRoot(**image))
    if root:
        os.chdir(root)
        calls.pivot_root(".", ".")
        calls.unmount(".")
        os.chdir("/")


def start(program: Program, streams: Sequence[int], enter: Callable[[], None]) -> Started:
    """Fork, ``enter`` the namespaces in the child, and execute; raises the OSError of any step.

    ``streams`` become its standard streams, unless it gets a terminal.
    """
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    pid = os.fork()
    if pid == 0:
        _execute(program, streams, enter, far)
    far.close()
    terminal = -1
    with near:
        # An executed program closes the socket.
        while report := socket.recv_fds(near, MAX_REPORT, 1):
            data, descriptors, _, _ = report
            if not data:
                return Started(pid, terminal)
            if not descriptors:
                os.waitpid(pid, 0)
                number, text, where = json.loads(data)
                raise OSError(number, text, where)
            (terminal,) = descriptors
    raise AssertionError("recv_fds always returns something")


def _execute(
    program: Program, streams: Sequence[int], enter: Callable[[], None], report: socket.socket
) -> NoReturn:
    try:
        for ignored in RESET:
            signal.signal(ignored, signal.SIG_DFL)
        if program.group:
            with open(f"{program.group}/cgroup.procs", "w") as file:
                file.write("0")
        inherited = [int(name) for name in os.listdir("/proc/self/fd")]
        enter()
        # The program must not inherit the runner's descriptors.
        for number in {*inherited} - {0, 1, 2, *streams, report.fileno()}:
            with contextlib.suppress(OSError):  # that of the listing
                os.close(number)
        for number in streams:
            os.set_inheritable(number, False)
        os.setsid()
        if program.tty:
            streams = [_open_terminal(report)] * 3
        for number, descriptor in enumerate(streams):
            os.dup2(descriptor, number)
        os.umask(0o022)
        env = dict(program.env)
        os.chdir(program.cwd)  # as with runc, also if its user may not enter it
        if program.rights is not None:
            user = confine(Rights(**program.rights))
            env["HOME"] = env.get("HOME") or user.home
        for capability in program.capabilities:
            calls.keep_capability(capability)
        path = find_program(program.argv[0], env.get("PATH", DEFAULT_PATH))
        os.execve(path, list(program.argv), env)
    except OSError as error:
        words = [error.errno or errno.EIO, error.strerror or str(error), error.filename or ""]
        report.send(json.dumps(words, default=str).encode())
    except BaseException as error:
        words = [errno.EIO, f"{type(error).__name__}: {error}", ""]
        report.send(json.dumps(words).encode())
    finally:
        os._exit(1)


def _open_terminal(report: socket.socket) -> int:
    """A terminal of the container's own devpts; its master goes to the runner."""
    master = os.open("/dev/ptmx", os.O_RDWR | os.O_NOCTTY | os.O_CLOEXEC)
    fcntl.ioctl(master, TIOCSPTLCK, struct.pack("i", 0))
    (number,) = struct.unpack("i", fcntl.ioctl(master, TIOCGPTN, bytes(4)))
    slave = os.open(f"/dev/pts/{number}", os.O_RDWR)
    fcntl.ioctl(slave, termios.TIOCSCTTY, 0)
    socket.send_fds(report, [b"terminal"], [master])
    return slave
