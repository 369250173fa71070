"""Runs a host program in a real network namespace.

Terminal, directory, files and signals are the caller's; only the network and the host's network
configuration files differ, unless it has ``mounts``.  Nothing is left on disk.
"""

from __future__ import annotations

import contextlib
import errno
import os
import select
import signal
import socket
import sys
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from podwire.emulator.host.file_access import FileAccess
from podwire.emulator.host.linux import calls, denials, layers, overlays
from podwire.emulator.host.mounts import in_run, is_within, working_directory_in

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.host.mounts import Mount

# Libraries ask these daemons for names over unix sockets, which no network namespace stops: they
# would answer with the host's.
NAME_SERVICES: Final = ("/run/systemd/resolve", "/run/nscd", "/run/avahi-daemon")
# What others send to this process is meant for the program.
FORWARDED: Final = (signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGCONT)
# The terminal also sends these to the program, so this process ignores them.
TERMINAL_SIGNALS: Final = (signal.SIGINT, signal.SIGQUIT)
# Python ignores these; programs do not expect that.
PYTHON_IGNORES: Final = (signal.SIGPIPE, signal.SIGXFSZ)
# Exit codes of shells.
NOT_EXECUTABLE, NOT_FOUND = 126, 127
# How long a program whose network is gone gets between SIGHUP and SIGKILL.
GRACE_MS: Final = 2000
SCRATCH: Final = "/tmp"
SERVICE_ACCOUNT: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
# The host's proxies are unreachable from the emulated network.
PROXIES: Final = ("http_proxy", "https_proxy", "all_proxy", "ftp_proxy")


class Joined(NamedTuple):
    """Where a program runs: descriptors of namespaces, and what differs from the host.

    A pod's own program has the files of its service ``account`` instead of the user's kubeconfig.
    """

    user_namespace: int
    network: int
    hostname: str
    files: Mapping[str, bytes]
    account: Mapping[str, bytes] | None = None
    # The program may change the network's routes, as root of its user namespace.
    is_administrator: bool = False
    mounts: Sequence[Mount] = ()
    # The mount namespace of the container's program, for a command that runs beside it.
    mount_namespace: int | None = None
    access: FileAccess = FileAccess()


class ProgramEnd(NamedTuple):
    """``code`` is as in a shell; ``lost`` if the program was killed with its network."""

    code: int
    lost: bool = False


def without_proxies(env: Mapping[str, str], subcommand: str) -> dict[str, str]:
    """Return an environment without the host's proxies, and report them to the user."""
    left_out = sorted(name for name in env if name.lower() in PROXIES)
    if left_out:
        print(
            f"podwire {subcommand}: ignoring {', '.join(left_out)}: the host's proxies are "
            "unreachable from the cluster network",
            file=sys.stderr,
        )
    return {name: value for name, value in env.items() if name not in left_out}


def run_program(
    argv: Sequence[str], env: Mapping[str, str], place: Joined, gone: int
) -> ProgramEnd:
    """Run a program to its end; ``gone`` becomes readable when its network is gone.

    Raises OSError if it cannot be started; ``filename`` names what failed.
    """
    errors, report = os.pipe()
    child = os.fork()
    if child == 0:
        become(argv, env, place, report)
    os.close(report)
    before = {number: signal.getsignal(number) for number in (*TERMINAL_SIGNALS, *FORWARDED)}
    try:
        return _run(child, errors, gone)
    finally:
        for each, handler in before.items():
            signal.signal(each, handler)


def _run(child: int, errors: int, gone: int) -> ProgramEnd:
    for number in TERMINAL_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    with open(errors, "rb") as reader:
        failure = reader.read().decode(errors="replace")
    if failure:
        os.waitpid(child, 0)
        raise failure_of(failure)
    for number in FORWARDED:
        if signal.getsignal(number) is not signal.SIG_IGN:  # nohup
            signal.signal(number, lambda received, _: _signal(child, received))
    signal.signal(signal.SIGCHLD, lambda *_: stop_like(child))
    return _wait(child, gone)


def _signal(child: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(child, number)


def failure_of(report: str) -> OSError:
    """Return the error that ``become`` has reported."""
    code, where, text = report.split("\0")
    return OSError(int(code), text, where)


def stop_like(child: int) -> None:
    """Stop when the program has stopped itself, so that the shell knows; ``fg`` continues both.

    SIGSTOP is not job control but a fault, which continues only the program.
    """
    with contextlib.suppress(ChildProcessError):  # it has exited
        stopped = os.waitid(os.P_PID, child, os.WSTOPPED | os.WNOHANG)
        if stopped is not None and stopped.si_status != signal.SIGSTOP:
            os.kill(os.getpid(), signal.SIGSTOP)


def _wait(child: int, gone: int) -> ProgramEnd:
    ended = calls.pidfd_open(child)
    waiting = select.poll()
    waiting.register(ended, select.POLLIN)
    waiting.register(gone, select.POLLIN)
    lost, timeout_ms = False, None
    while True:
        ready = [descriptor for descriptor, _ in waiting.poll(timeout_ms)]
        if ended in ready:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            _, status = os.waitpid(child, 0)
            code = os.waitstatus_to_exitcode(status)
            return ProgramEnd(code if code >= 0 else 128 - code, lost or gone in ready)
        if lost:
            _signal(child, signal.SIGKILL)
            continue
        _signal(child, signal.SIGHUP)
        _signal(child, signal.SIGCONT)
        waiting.unregister(gone)
        lost, timeout_ms = True, GRACE_MS


def become(
    argv: Sequence[str],
    env: Mapping[str, str],
    place: Joined,
    report: int,
    entered: Callable[[], None] = lambda: None,
) -> NoReturn:
    """Enter the namespaces, call ``entered`` and become the program; errors go to ``report``."""
    try:
        for number in PYTHON_IGNORES:
            signal.signal(number, signal.SIG_DFL)
        parent = os.getppid()
        _enter(place, env)
        calls.prctl(calls.PR_SET_PDEATHSIG, signal.SIGKILL)
        if os.getppid() != parent:
            os._exit(128 + signal.SIGKILL)
        entered()
        os.execve(find_program(argv[0], env.get("PATH", os.defpath)), list(argv), dict(env))
    except OSError as error:
        where = argv[0] if error.filename is None else error.filename
        text = f"{error.errno or 0}\0{where}\0{error.strerror or error}"
        os.write(report, text.encode(errors="surrogateescape"))
    except BaseException as error:
        os.write(report, f"0\0{argv[0]}\0{type(error).__name__}: {error}".encode())
    finally:
        os._exit(1)


def find_program(word: str, search: str) -> str:
    """The path of a program; folders that cannot be read are passed over, as shells do."""
    if "/" in word:
        return word
    for folder in search.split(os.pathsep):
        path = os.path.join(folder or ".", word)
        if os.path.isfile(path) and os.access(path, os.X_OK):
            return path
    raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), word)


def _enter(place: Joined, env: Mapping[str, str]) -> None:
    own = os.getuid(), os.getgid()
    uid = own[0] if place.access.uid is None else place.access.uid
    gid = own[1] if place.access.gid is None else place.access.gid
    others = calls.NEWNS | calls.NEWUTS
    try:
        calls.unshare(others)
        is_root = True
    except PermissionError:
        is_root = False
        try:
            calls.setns(place.user_namespace, calls.NEWUSER)
        except PermissionError as error:
            why = "cannot be joined from here; leave the pod or container you are in first"
            raise OSError(0, why, "the cluster's network") from error
        calls.unshare(others)
    calls.setns(place.network, calls.NEWNET)
    socket.sethostname(place.hostname)
    if place.mount_namespace is None:
        _mount_files(place, env)
    else:
        working_directory = working_directory_in(place.mounts) or os.getcwd()
        calls.setns(place.mount_namespace, calls.NEWNS)
        os.chdir(working_directory)
    if (not is_root or (uid, gid) != own) and not place.is_administrator:
        # The user's files and processes show these IDs, and no capability is left.
        outside = os.getuid(), os.getgid()
        calls.unshare(calls.NEWUSER)
        calls.map_ids((uid, gid), outside)
        if place.mounts and not place.access.uid:  # the container's user may be root
            denials.ignore_chown()


def _mount_files(place: Joined, env: Mapping[str, str]) -> None:
    calls.mount("none", "/", flags=calls.MS_REC | calls.MS_SLAVE)
    home = env.get("HOME") or os.path.expanduser("~")
    root = layers.container_root(place.mounts, place.access.with_open(os.getcwd(), home))
    with root if place.mounts else contextlib.nullcontext():
        _replace_files({**place.files, **denials.passwd_with(place.access, home)})
        if place.account is not None:
            _add_account(place.account, place.mounts)
            overlays.hide(os.path.join(home, ".kube/config"))


def _add_account(files: Mapping[str, bytes], mounts: Sequence[Mount]) -> None:
    """Add the service account's files, which are read-only in a replaced image."""
    if any(is_within(in_run(SERVICE_ACCOUNT), in_run(each.path)) for each in mounts[1:]):
        with contextlib.suppress(OSError):  # without a mount point, a tmpfs covers the volume
            os.makedirs(SERVICE_ACCOUNT, exist_ok=True)
    overlays.add_directory(SERVICE_ACCOUNT, files)
    if mounts:
        calls.mount(SERVICE_ACCOUNT, SERVICE_ACCOUNT, flags=calls.MS_BIND)
        overlays.remount(SERVICE_ACCOUNT, is_read_only=True)


def _replace_files(files: Mapping[str, bytes]) -> None:
    """Put other files in the places of the host's, for this process and its children."""
    targets = {os.path.realpath(name): content for name, content in files.items()}
    for folder in NAME_SERVICES:
        if os.path.isdir(folder):
            # resolv.conf may be a link into it.
            inside = {name: text for name, text in targets.items() if name.startswith(f"{folder}/")}
            calls.mount("tmpfs", folder, "tmpfs", options="size=64k,mode=755")
            for name, text in inside.items():
                os.makedirs(os.path.dirname(name), exist_ok=True)
                _write(name, text)
                del targets[name]
    targets = {name: text for name, text in targets.items() if os.path.isfile(name)}
    calls.mount("tmpfs", SCRATCH, "tmpfs", options="size=1m,mode=700")
    try:
        for number, (name, text) in enumerate(targets.items()):
            _write(f"{SCRATCH}/{number}", text)
            calls.mount(f"{SCRATCH}/{number}", name, flags=calls.MS_BIND)
    finally:
        calls.unmount(SCRATCH)


def _write(name: str, text: bytes) -> None:
    with open(name, "wb") as file:
        file.write(text)
    os.chmod(name, 0o644)
