"""Removes the names and files that macOS lacks, and makes the host call itself Darwin."""

import _signal
import _socket
import fcntl
import fnmatch
import os
import posix
import resource
import select
import sys
import sysconfig
import time
import types

_OS = """
*xattr XATTR_* sched_*affinity sched_*scheduler sched_*param SCHED_BATCH SCHED_IDLE pidfd_open
P_PIDFD memfd_create MFD_* eventfd* EFD_* timerfd_* TFD_* pipe2 fdatasync posix_f* POSIX_FADV_*
splice copy_file_range getrandom GRND_* setns unshare CLONE_* ?etres?id O_PATH O_TMPFILE O_DIRECT
O_NOATIME O_LARGEFILE
"""
_SOCKET = """
AF_NETLINK AF_PACKET PF_PACKET AF_ALG AF_CAN AF_TIPC AF_VSOCK NETLINK_* PACKET_* SOCK_CLOEXEC
SOCK_NONBLOCK SO_BINDTO* SO_DOMAIN SO_PROTOCOL SO_MARK SO_PRIORITY SO_PASS* SO_PEERCRED SO_PEERSEC
SCM_CREDENTIALS MSG_NOSIGNAL MSG_MORE MSG_ERRQUEUE MSG_CONFIRM MSG_FASTOPEN MSG_CMSG_CLOEXEC
TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_CORK TCP_QUICKACK TCP_INFO TCP_CONGESTION TCP_DEFER_ACCEPT
TCP_SYNCNT TCP_LINGER2 TCP_MD5SIG* IP_TRANSPARENT IP_BIND_ADDRESS_NO_PORT IP_RECVERR
"""
_MISSING = {
    os: _OS,
    posix: _OS,
    _socket: _SOCKET,
    _signal: "SIGPWR SIGSTKFLT SIGRT* SIGPOLL SIGCLD pidfd_send_signal sigwaitinfo sigtimedwait",
    time: "CLOCK_BOOTTIME CLOCK_TAI pthread_getcpuclockid",
    select: "epoll EPOLL* POLLRDHUP POLLMSG",
    resource: "prlimit RUSAGE_THREAD RLIMIT_MSGQUEUE RLIMIT_NICE RLIMIT_RT* RLIMIT_SIGPENDING",
    fcntl: "F_*_SEALS F_SEAL_* F_?ETPIPE_SZ F_?ETLEASE F_?ETSIG F_NOTIFY FICLONE*",
}
# Where the imitation itself still finds /proc.
HIDDEN_PROC = "/./proc"
OPEN_FILES = 256
_GETPATH = 50
_readlink, _stat, _fcntl = os.readlink, os.stat, fcntl.fcntl


def install() -> None:
    sysconfig.get_config_vars()  # their file is named after the platform
    _socket.TCP_KEEPALIVE = _socket.TCP_KEEPIDLE
    for module, patterns in _MISSING.items():
        for pattern in patterns.split():
            for name in fnmatch.filter(dir(module), pattern):
                delattr(module, name)
    os.process_cpu_count = os.cpu_count  # as Python defines it without sched_getaffinity
    os.__all__ = [name for name in os.__all__ if hasattr(os, name)]
    fcntl.F_GETPATH, fcntl.fcntl = _GETPATH, _with_getpath
    sys.platform = "darwin"
    os.uname = lambda: os.uname_result(("Darwin", "mac.local", "24.0.0", "Darwin", "arm64"))
    proxies = sys.modules["_scproxy"] = types.ModuleType("_scproxy")  # for urllib
    proxies._get_proxies = dict
    proxies._get_proxy_settings = lambda: {"exclude_simple": False}
    os.readlink = lambda path, **options: _reject_proc(path) or _readlink(path, **options)
    os.stat = lambda path, **options: _reject_proc(path) or _stat(path, **options)
    for functions in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
        functions.add(os.stat)
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, hard))
    sys.addaudithook(_audit)


def _with_getpath(descriptor, command, *argument):
    if command != _GETPATH:
        return _fcntl(descriptor, command, *argument)
    path = _readlink(f"/proc/self/fd/{descriptor}")
    if not path.startswith("/"):
        raise OSError(9, os.strerror(9))
    return os.fsencode(path).ljust(len(argument[0]), b"\0")


def _reject_proc(path) -> None:
    if isinstance(path, str | bytes | os.PathLike) and f"{os.fsdecode(path)}/".startswith("/proc/"):
        raise OSError(2, os.strerror(2), path)


def _audit(event, arguments) -> None:
    if event in ("open", "os.listdir", "os.scandir"):
        _reject_proc(arguments[0])
