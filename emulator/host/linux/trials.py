"""Probes what the host allows by trying each feature in a separate process."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.host.linux import calls, link_device
from podwire.emulator.host.linux.core.remedies import Machine

if TYPE_CHECKING:
    from collections.abc import Callable

MAX_ERROR: Final = 4096


class Failure(NamedTuple):
    """The error of a trial; ``errno`` is 0 if it was not Linux that rejected."""

    errno: int
    text: str


def read_machine() -> Machine:
    """Collect the possible causes for a denial of user namespaces."""
    container = ""
    if Path("/run/.containerenv").exists():
        container = "podman"
    elif Path("/.dockerenv").exists():
        container = "docker"
    return Machine(
        sys.platform == "linux",
        _setting("kernel/apparmor_restrict_unprivileged_userns"),
        _setting("kernel/unprivileged_userns_clone"),
        _setting("user/max_user_namespaces"),
        container,
    )


def _setting(name: str) -> str:
    try:
        return Path("/proc/sys", name).read_text().strip()
    except OSError:
        return ""


def attempt(work: Callable[[], object]) -> Failure | None:
    """Do ``work`` in a forked process; None if it succeeds."""
    readable, writable = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.close(readable)
            work()
        except OSError as error:
            text = f"{error.strerror or error}"
            os.write(writable, f"{error.errno or 0} {text}".encode()[:MAX_ERROR])
        except BaseException as error:
            os.write(writable, f"0 {type(error).__name__}: {error}".encode()[:MAX_ERROR])
        finally:
            os._exit(0)
    os.close(writable)
    with open(readable, "rb") as reader:
        number, _, text = reader.read().decode().partition(" ")
    os.waitpid(child, 0)
    return Failure(int(number), text) if number else None


def use_user_namespace(more: int = 0) -> None:
    """Become root of a new user namespace with private mounts, and ``more`` namespaces."""
    uid, gid = os.getuid(), os.getgid()
    calls.unshare(calls.NEWUSER | calls.NEWNS | more)
    calls.map_ids((0, 0), (uid, gid))
    calls.mount("none", "/", flags=calls.MS_REC | calls.MS_PRIVATE)


def use_tap() -> None:
    """Make a TAP device in a new network namespace."""
    use_user_namespace(calls.NEWNET)
    link_device.open_tap("eth0")


def use_veth() -> None:
    """Create the link that needs no device file."""
    use_user_namespace(calls.NEWNET)
    link_device.open_veth("eth0")


def use_overlay(folder: str) -> None:
    """Mount an overlay whose layers are in ``folder``."""
    use_user_namespace()
    names = ("lower", "upper", "work", "merged")
    for name in names:
        os.mkdir(f"{folder}/{name}")
    lower, upper, work, merged = (f"{folder}/{name}" for name in names)
    options = f"lowerdir={lower},upperdir={upper},workdir={work},userxattr"
    calls.mount("overlay", merged, "overlay", options=options)


def use_proc(folder: str) -> None:
    """Mount a /proc for a new PID namespace at ``folder``."""
    use_user_namespace(calls.NEWPID)
    refusal = attempt(lambda: calls.mount("proc", folder, "proc"))
    if refusal is not None:
        raise OSError(refusal.errno, refusal.text)
