"""Sysctls of pods: ``securityContext.sysctls``, privileged init containers, and /proc/sys."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from tests.support.builders import SLEEP, pod

if TYPE_CHECKING:
    from podwire import Cluster


def with_sysctls(name: str, sysctls: dict[str, str], user: int = 0, **more: Any) -> dict[str, Any]:
    security = {"runAsUser": user, "sysctls": [{"name": k, "value": v} for k, v in sysctls.items()]}
    return pod(name, "node-0", image="busybox", command=SLEEP, securityContext=security, **more)


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1)
async def test_sysctls_are_applied_rejected_or_reported(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    script = (
        "sysctl -w vm.max_map_count=262144 && echo 1 > /proc/sys/fs/file-max && "
        "echo 77 > /proc/sys/net/core/somaxconn"
    )
    init = {"name": "i", "image": "busybox", "command": ["sh", "-c", script]}
    strict = {
        "net.ipv4.ip_unprivileged_port_start": "1024",
        "net.ipv4.ping_group_range": "1 0",
        "net.ipv4.ip_local_port_range": "40000 40010",
        "net.ipv4.tcp_syncookies": "0",
        "kernel.shm_rmid_forced": "1",
    }
    privileged = {**init, "securityContext": {"privileged": True}}
    await cluster.apply(with_sysctls("unsafe", {"net.core.somaxconn": "1024"}))
    await cluster.apply(with_sysctls("invalid", {"net.ipv4.ip_local_port_range": "9 1"}))
    await cluster.apply(with_sysctls("strict", strict, 1000))
    await cluster.apply(with_sysctls("tuned", {}, 1000, initContainers=[privileged]))
    await cluster.wait("pod/strict")
    await cluster.wait("pod/tuned")

    async def run(where: str, script: str) -> str:
        done = await cluster.exec(where, "sh", "-c", f"{{ {script}; }} 2>&1")
        return done.stdout

    assert await run("strict", "cat /proc/sys/net/ipv4/ip_local_port_range") == "40000\t40010\n"
    assert "ermission denied" in await run("strict", "timeout 1 nc -l -p 80")
    assert "permission denied" in await run("strict", "ping -c 1 127.0.0.1")
    for write in ("sysctl -w net.core.somaxconn=7", "echo 7 > /proc/sys/net/core/somaxconn"):
        assert "Read-only file system" in await run("strict", write)
    assert (
        await run("strict", "sysctl -n net.core.somaxconn net.ipv4.tcp_syncookies") == "4096\n0\n"
    )
    assert "not emulated" in await run("node-0", "echo 1 > /proc/sys/vm/swappiness")
    assert "denied" not in await run("tuned", "timeout 1 nc -l -p 80; ping -c 1 127.0.0.1")
    assert await run("tuned", "sysctl -n net.core.somaxconn") == "77\n"
    in_namespace = "ip netns add a; ip netns exec a cat /proc/sys/net/ipv4/ip_forward"
    assert await run("node-0", in_namespace) == "0\n"

    status = (await cluster.get("pod/unsafe"))["status"]
    assert (status["phase"], status["reason"]) == ("Failed", "SysctlForbidden")
    assert 'forbidden sysctl: "net.core.somaxconn" not allowlisted' in status["message"]
    events = await run("node-0", "kubectl get events")
    for name in ("vm.max_map_count", "fs.file-max", "kernel.shm_rmid_forced"):
        assert f'sysctl "{name}" is not emulated' in events
    assert "init: write /proc/sys/net/ipv4/ip_local_port_range: invalid argument" in events

    web = {"name": "web", "image": "nginx"}
    tools = {"name": "c", "image": "nicolaka/netshoot", "command": ["sleep", "86400"]}
    await cluster.apply(with_sysctls("web", {}, containers=[tools, web]))
    admin = {**tools, "securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}}
    await cluster.apply(with_sysctls("admin", {}, containers=[admin]))
    await cluster.wait("pod/admin")
    await cluster.wait("pod/web")
    assert "Welcome to nginx" in await run("web", "curl -sS http://[::1]/")
    assert "[::1]:80" in await run("web", "ss -tan; cat /proc/net/tcp; netstat -tan")
    for change in (
        "tc qdisc add dev eth0 root netem delay 1ms",
        "ethtool -K eth0 tso off",
        "ip link set eth0 mtu 1300",
        "ifconfig eth0 mtu 1200",
        "route add -host 192.0.2.1 dev eth0",
        "arp -i eth0 -s 192.0.2.1 02:00:00:00:00:01",
    ):
        error = await run("web", change)
        assert "Operation not permitted" in error
        assert "securityContext.capabilities.add" in error
        assert await run("admin", change) == ""
    assert "permitted" not in await run("web", "tc qdisc show; ethtool -k eth0; ip route; ip a s")
    for tool in ("iptables -L", "iptables-save", "conntrack -L"):
        error = await run("web", tool)
        assert "must be root" in error
        assert "securityContext.capabilities.add" in error
        assert "must be root" not in await run("admin", tool)
    assert "permitted" not in await run("web", "route -n; ifconfig eth0; arp -n")
    assert "Read-only" in await run("admin", "echo 1 > /proc/sys/net/ipv4/ip_forward")
