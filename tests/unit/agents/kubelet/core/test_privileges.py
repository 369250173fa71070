"""What a container's securityContext allows: sysctls, sockets, users and limits."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.kubelet.core.real_pods import (
    capabilities_of,
    cpu_limit,
    memory_limit,
    runs_as_root,
    why_not_started,
)
from podwire.agents.kubelet.core.sysctls import (
    InvalidSysctlError,
    apply_sysctls,
    credentials_of,
    forbidden,
)
from podwire.emulator.host.linux.core.capabilities import DEFAULT, NAMES
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.sysctl import PING_GROUP_RANGE, UNPRIVILEGED_PORT_START
from tests.support.cluster.kubelet_values import container_spec, pod_spec

if TYPE_CHECKING:
    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.emulator.net.stack.netns import NetNs

PORT_START = "net.ipv4.ip_unprivileged_port_start"


def with_sysctls(values: dict[str, str], **spec: Any) -> PodSpec:
    sysctls = [{"name": name, "value": value} for name, value in values.items()]
    return pod_spec(securityContext={"sysctls": sysctls}, **spec)


def new_namespace() -> NetNs:
    return Kernel("node", clock=lambda: 0.0, rng=random.Random(1)).root


def test_only_safe_sysctls_are_allowed_and_no_network_ones_in_the_host_network() -> None:
    assert forbidden(pod_spec()) is None
    assert forbidden(with_sysctls({"net/ipv4/tcp_syncookies": "1"})) is None
    assert forbidden(with_sysctls({"kernel.shm_rmid_forced": "1"}, hostNetwork=True)) is None
    unsafe = forbidden(with_sysctls({PORT_START: "1", "net.core.somaxconn": "1"}))
    assert unsafe == 'forbidden sysctl: "net.core.somaxconn" not allowlisted'
    on_host = forbidden(with_sysctls({PORT_START: "1"}, hostNetwork=True))
    assert on_host == f'forbidden sysctl: "{PORT_START}" not allowed with host net enabled'


def test_a_sandbox_allows_low_ports_and_ping_unless_it_is_the_host_network() -> None:
    ns = new_namespace()
    assert apply_sysctls(pod_spec(hostNetwork=True), ns) == []
    assert ns.sysctl == new_namespace().sysctl
    assert apply_sysctls(pod_spec(), ns) == []
    assert ns.sysctl[UNPRIVILEGED_PORT_START] == 0
    assert ns.sysctl.vector(PING_GROUP_RANGE) == (0, 2147483647)


def test_the_sysctls_of_a_pod_override_the_defaults_if_the_kernel_accepts_them() -> None:
    ns = new_namespace()
    assert apply_sysctls(with_sysctls({PORT_START: "500"}), ns) == []
    assert ns.sysctl[UNPRIVILEGED_PORT_START] == 500
    message = "write /proc/sys/net/ipv4/ip_unprivileged_port_start: invalid argument"
    with pytest.raises(InvalidSysctlError, match=message):
        apply_sysctls(with_sysctls({PORT_START: "many"}), ns)


@pytest.mark.parametrize(
    ("security", "expected"),
    [
        ({}, {"bind", "raw"}),
        ({"runAsUser": 0}, {"bind", "raw"}),
        ({"runAsUser": 1000}, set()),
        ({"capabilities": {"drop": ["cap_net_raw"]}}, {"bind"}),
        ({"capabilities": {"drop": ["ALL"]}}, set()),
        ({"capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}}, {"bind"}),
        ({"capabilities": {"add": ["NET_ADMIN"]}}, {"bind", "raw", "admin"}),
        ({"capabilities": {"add": ["ALL"]}, "runAsUser": 1000}, {"bind", "raw", "admin"}),
        ({"capabilities": {"drop": ["ALL"]}, "privileged": True}, {"bind", "raw", "admin"}),
    ],
)
def test_socket_privileges_follow_the_user_and_the_capabilities(
    security: dict[str, Any], expected: set[str]
) -> None:
    credentials = credentials_of(container_spec(securityContext=security))
    assert credentials.may_bind_low_ports is ("bind" in expected)
    assert credentials.may_open_raw_sockets is ("raw" in expected)
    assert credentials.may_configure_network is ("admin" in expected)


def test_the_primary_group_comes_first() -> None:
    assert credentials_of(container_spec()).groups == (0,)
    security = {"runAsGroup": 5, "supplementalGroups": [6], "fsGroup": 7}
    assert credentials_of(container_spec(securityContext=security)).groups == (5, 6, 7)


def test_a_privileged_container_has_all_capabilities() -> None:
    security = {"privileged": True, "capabilities": {"drop": ["NET_RAW"]}}
    assert capabilities_of(container_spec(securityContext=security)) == list(range(len(NAMES)))
    assert {NAMES[number] for number in capabilities_of(container_spec())} == set(DEFAULT)


def test_root_is_recognized_by_its_name_or_number_in_any_group() -> None:
    assert all(runs_as_root(user) for user in ("", "0", "root", "0:5", "root:staff"))
    assert not any(runs_as_root(user) for user in ("5", "5:0", "web:root"))


def test_a_missing_limit_is_zero() -> None:
    limited = container_spec(resources={"limits": {"cpu": "2", "memory": "1Ki"}})
    assert (cpu_limit(limited), memory_limit(limited)) == (2, 1024)
    assert (cpu_limit(container_spec()), memory_limit(container_spec())) == (0, 0)


def test_a_missing_directory_is_not_reported_as_a_missing_program() -> None:
    text = "chdir: No such file or directory"
    assert why_not_started("sh", 2, text).endswith(f"container process: {text}: unknown")
