"""Checks Podwire's requirements by trying each on the host, and suggests a fix for failures."""

from __future__ import annotations

import getpass
import os
import platform
import resource
import shutil
import sys
import tempfile
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.client import packet_path
from podwire.cluster.client.kubectl_lookup import advice, find_kubectl
from podwire.cluster.spec.plan import (
    API_PORT,
    CARRIER_PORT,
    ETCD_PORT,
    KUBELET_PORT,
    LOCALHOST,
    SHARED_BASE_PORT,
    loopback_is_routable,
)
from podwire.cluster.state.home import home
from podwire.emulator.base.cpython import tuning
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.open_files import CONTROL_PLANE_FILES, FILES_PER_NODE
from podwire.emulator.base.real_time import NO_REAL_TIME, has_real_time
from podwire.emulator.host.linux import link_device, root_ids, trials, user_namespace
from podwire.emulator.host.linux.cgroups import delegated_group
from podwire.emulator.host.linux.core.remedies import explain
from podwire.emulator.host.linux.link_device import TUN_DEVICE
from podwire.emulator.host.sockets.probes import is_local, is_taken_everywhere
from podwire.emulator.net.wire import vxlan

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

PYTHON: Final = (3, 15)
# What docs/ promise of one machine.
MOST_NODES: Final = 1000
FEWEST_NODES: Final = 3
PORTS: Final = (
    *(("tcp", port) for port in (ETCD_PORT, API_PORT, KUBELET_PORT)),
    *(("udp", port) for port in (vxlan.PORT_LINUX, CARRIER_PORT)),
)


class CheckResult(NamedTuple):
    """The result of one check: ``text`` is the finding, or the problem and its fix."""

    what: str
    # Whether the requirement is met.
    is_there: bool
    text: str


def clusters() -> Iterator[CheckResult]:
    """What ``podwire up`` needs."""
    yield _python()
    if not has_real_time():
        yield CheckResult("real time", False, NO_REAL_TIME)
        return
    for check in (_tuning, _packet_path, _open_files, _loopback, _ports, _home, _kubectl):
        yield check()


def real_programs() -> Iterator[CheckResult]:
    """What real programs in pods need."""
    failure = trials.attempt(trials.use_user_namespace)
    if failure is not None:
        yield CheckResult("user namespaces", False, explain(trials.read_machine(), *failure))
        return
    yield CheckResult("user namespaces", True, "allowed")
    yield _host_link()
    yield _ipv6()
    yield _overlay()
    with tempfile.TemporaryDirectory() as folder:
        yield _tried("/proc mounts", "allowed", lambda: trials.use_proc(folder))
    yield _users_of_root() if os.getuid() == 0 else _users()
    yield _cpu_time()


def _ipv6() -> CheckResult:
    if link_device.has_ipv6():
        return CheckResult("IPv6", True, "supported by the kernel")
    text = (
        "the kernel has none (see ipv6.disable in /proc/cmdline), so real programs get only IPv4; "
        "emulated pods are not affected"
    )
    return CheckResult("IPv6", False, text)


def _users_of_root() -> CheckResult:
    what = "users in containers"
    if obstacle := root_ids.obstacle():
        return CheckResult(what, False, f"none, so real images cannot run: {obstacle}")
    text = f"{root_ids.ID_COUNT} unprivileged IDs from {root_ids.FIRST_ID}; never the host's root"
    return _tried(what, text, lambda: root_ids.enter_nested(0))


def _users() -> CheckResult:
    what = "users in containers"
    granted = user_namespace.granted_ids()
    if granted is None:
        name = getpass.getuser()
        ids = "100000-165535"
        remedy = (
            "install newuidmap (sudo apt install uidmap), and if /etc/subuid has no entry for "
            f"your user, run: sudo usermod --add-subuids {ids} --add-subgids {ids} {name}"
        )
    elif user_namespace.has_other_users():
        return CheckResult(what, True, f"{granted.users[1].size} (/etc/subuid)")
    else:
        remedy = "newuidmap or newgidmap rejects the ranges in /etc/subuid and /etc/subgid"
    return CheckResult(what, False, f"only one, so programs cannot switch users; {remedy}")


def _cpu_time() -> CheckResult:
    what = "CPU limits"
    group = delegated_group()
    if group is not None:
        return CheckResult(what, True, f"enforced by cgroups in {group}")
    return CheckResult(
        what,
        False,
        "not enforced: no cgroup with the cpu controller is delegated to your user; under "
        "systemd, start clusters with: systemd-run --user --scope -p Delegate=yes podwire up",
    )


def _overlay() -> CheckResult:
    what = "overlay mounts"
    try:
        scratch = tempfile.TemporaryDirectory(dir=_existing_home(), prefix=".doctor-")
    except OSError, UsageError:
        return CheckResult(what, False, "not checked, because the state directory is unusable")
    with scratch as folder:
        return _tried(what, f"in {folder.rpartition('/')[0]}", lambda: trials.use_overlay(folder))


def _tried(what: str, text: str, work: Callable[[], object]) -> CheckResult:
    failure = trials.attempt(work)
    return CheckResult(what, failure is None, text if failure is None else failure.text)


def _host_link() -> CheckResult:
    what = "virtual network devices"
    tap = trials.attempt(trials.use_tap)
    if tap is None:
        return CheckResult(what, True, TUN_DEVICE)
    veth = trials.attempt(trials.use_veth)
    if veth is None:
        return CheckResult(what, True, f"veth and packet sockets ({TUN_DEVICE}: {tap.text})")
    return CheckResult(
        what,
        False,
        f"{TUN_DEVICE}: {tap.text}, and veth: {veth.text}; load the kernel module tun or veth "
        "(sudo modprobe tun)",
    )


def _python() -> CheckResult:
    wanted = ".".join(map(str, PYTHON))
    is_there = sys.version_info >= PYTHON
    found = f"{platform.python_version()} on {platform.system()} {platform.release()}"
    more = "" if is_there else f"; Podwire needs {wanted} or newer"
    return CheckResult("Python", is_there, found + more)


def _tuning() -> CheckResult:
    try:
        tuning.check_variable()
    except UsageError as error:
        return CheckResult("CPython tuning", False, str(error))
    reason = tuning.reason_disabled()
    text = f"off ({reason}); nodes of large clusters need about three times the memory"
    return CheckResult("CPython tuning", True, text if reason else "on")


def _packet_path() -> CheckResult:
    return CheckResult("packet path", *packet_path.describe())


def _open_files() -> CheckResult:
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    nodes = MOST_NODES
    if hard != resource.RLIM_INFINITY:
        nodes = max(0, min(nodes, (hard - CONTROL_PLANE_FILES) // FILES_PER_NODE))
    text = f"enough for {nodes} nodes"
    if nodes < FEWEST_NODES:
        text += f": this user's limit is {hard}; raise it in /etc/security/limits.conf"
    return CheckResult("open files", nodes >= FEWEST_NODES, text)


def _loopback() -> CheckResult:
    if loopback_is_routable():
        return CheckResult("loopback", True, "all of 127.0.0.0/8")
    if is_local(LOCALHOST):
        return CheckResult("loopback", True, "all nodes share 127.0.0.1, on different ports")
    return CheckResult("loopback", False, "the host lacks 127.0.0.1; set its loopback interface up")


def _ports() -> CheckResult:
    """Report which default ports are taken; this never fails, because clusters use others."""
    if not loopback_is_routable():
        return CheckResult("ports", True, f"clusters take free ones from {SHARED_BASE_PORT} on")
    taken = [f"{port}/{kind}" for kind, port in PORTS if is_taken_everywhere(kind, port)]
    if not taken:
        return CheckResult("ports", True, ", ".join(str(port) for _, port in PORTS) + " are free")
    text = f"in use: {', '.join(taken)}; clusters take others, unless they span machines"
    return CheckResult("ports", True, text)


def _existing_home() -> str:
    """The directory of the clusters, or the nearest above it that exists."""
    folder = home()
    while not folder.exists():
        folder = folder.parent
    return str(folder)


def _home() -> CheckResult:
    what = "state directory"
    try:
        folder = _existing_home()
        with tempfile.TemporaryFile(dir=folder):
            free = shutil.disk_usage(folder).free // 2**20
    except (OSError, UsageError) as error:
        text = error.strerror if isinstance(error, OSError) else error
        return CheckResult(what, False, f"{text}; set PODWIRE_HOME to a writable directory")
    return CheckResult(what, True, f"{home()}, {free} MiB free")


def _kubectl() -> CheckResult:
    """Report the host's kubectl; this never fails, because Podwire has a built-in one."""
    return CheckResult("kubectl", True, advice() or str(find_kubectl()))
