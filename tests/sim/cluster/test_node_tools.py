"""Tools such as nsenter and nft on the node of a running cluster, in virtual time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=1, dns=False)]


async def sh(cluster: Cluster, script: str) -> str:
    done = await cluster.exec("node-0", "sh", "-c", script)
    return done.stdout + done.stderr


async def test_nsenter_enters_namespaces_by_path(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    spec = {"containers": [{"name": "main", "image": "nginx"}]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}
    )
    await cluster.wait("pod/web")
    address = (await cluster.get("pod/web"))["status"]["podIP"]
    inspect = "crictl inspectp $(crictl pods -q --name web)"
    path = (await sh(cluster, f"{inspect} | grep -o '/var/run/netns/[^\"]*'")).strip()
    pid = int(await sh(cluster, f"{inspect} | grep -m1 '\"pid\": [0-9]' | tr -dc 0-9"))
    for options in (f"--net={path}", f"-n{path}", f"--net=/proc/{pid}/ns/net", f"-unt {pid}"):
        assert f" {address}/" in await sh(cluster, f"nsenter {options} ip -br address"), options
    assert "nginx" in await sh(cluster, f"nsenter --net={path} curl -s 127.0.0.1")
    listed = (await sh(cluster, f"lsns -n -t net -p {pid}")).split()
    assert listed[1:] == ["net", "2", str(pid), "root", "0", path.removeprefix("/var"), "/pause"]
    of_nginx = "lsns | grep nginx | awk '{print $2}'"
    assert await sh(cluster, of_nginx) == "mnt\ncgroup\npid\n"
    nginx = (await sh(cluster, "pgrep nginx")).strip()
    rows = (await sh(cluster, f"lsns -n -o TYPE,PID -p {nginx}")).splitlines()
    assert dict(map(str.split, rows)) == {
        **dict.fromkeys(("time", "user"), "1"),
        **dict.fromkeys(("net", "uts", "ipc"), str(pid)),
        **dict.fromkeys(("mnt", "cgroup", "pid"), nginx),
    }
    assert await sh(cluster, "lsns -t nett") == "lsns: unknown namespace type: nett\n"

    await sh(cluster, "ip netns add blue; ip -n blue link add only type bridge")
    named = await sh(cluster, "ip netns | sort")
    assert named == f"blue\n{path.rpartition('/')[2]}\n"
    for directory in ("/run", "/var/run"):
        assert await sh(cluster, f"mkdir -p {directory}/netns && ls {directory}/netns") == named
        assert "netns\n" in await sh(cluster, f"ls {directory}")
    assert (await cluster.exec("web", "sh", "-c", "ls /run/netns || true")).stdout == ""
    blue = "nsenter --net=/run/netns/blue"
    assert "only" in await sh(cluster, f"{blue} ip link")
    assert "cni0" in await sh(cluster, f"{blue} nsenter -t 1 -n ip link")
    # A path overrides the target for its namespace only; the command's arguments are unchanged.
    both = await sh(cluster, f"{blue} -t {pid} -u sh -c 'hostname; ip link'")
    assert both.startswith("web\n")
    assert "only" in both
    assert await sh(cluster, f"{blue} echo a -n/b") == "a -n/b\n"

    for options, error in {
        "--net=/run/netns/red": "cannot open /run/netns/red: No such file or directory",
        "-t 999999 -n": "cannot open /proc/999999/ns/net: No such file or directory",
        "--net=/etc/hosts": "reassociate to namespace 'ns/net' failed: Invalid argument",
        "--uts=/run/netns/blue": "reassociate to namespace 'ns/uts' failed: Invalid argument",
        "-n/run/netns/blue -m": "neither filename nor target pid supplied for ns/mnt",
    }.items():
        assert await sh(cluster, f"nsenter {options} true || echo $?") == f"1\nnsenter: {error}\n"


async def test_the_commands_of_upstream_manuals_work(podwire_cluster: Cluster) -> None:
    for script, start in {
        "cat /var/run/flannel/subnet.env": "FLANNEL_NETWORK=",
        "modprobe br-netfilter && lsmod | grep netfilter": "br_netfilter ",
        "modprobe ip_vs || echo $?": "1\nmodprobe: FATAL: Module ip_vs not found",
        "grep -w bgp /etc/services": "bgp             179/tcp\n",
        "ss -Htl sport = :22 | awk '{print $4}'": "0.0.0.0:ssh\n",
        "kubectl cluster-info dump | grep -m 1 cluster-cidr | tr -d ' '": (
            '"podwire.dev/cluster-cidr":"10.2.0.0/16"'
        ),
        "nc -z node-0 ssh 2>&1 | grep -c 'name of a service'": "1\n",
        "ip route get 1": "1.0.0.0 via ",
        "ip addr show dev if1": "1: lo: ",
        "ip route show dev if2": "default via ",
    }.items():
        assert (await sh(podwire_cluster, script)).startswith(start), script


async def test_an_unknown_kind_does_not_stop_the_other_objects(podwire_cluster: Cluster) -> None:
    unknown = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: a}}"
    known = "{apiVersion: v1, kind: ConfigMap, metadata: {name: b}}"
    error = (
        'error: resource mapping not found for name: "a" namespace: "" from "STDIN": no matches '
        'for kind "Widget" in version "example.com/v1"\nensure CRDs are installed first\n'
    )
    for verb, objects, output in (
        ("apply", (unknown,), ""),
        ("apply", (unknown, known), "configmap/b created\n"),
        ("delete", (unknown, known), 'configmap "b" deleted from default namespace\n'),
    ):
        manifest = "".join(f"---\n{each}\n" for each in objects)
        script = f"echo '{manifest}' | kubectl {verb} -f - || echo $?"
        assert await sh(podwire_cluster, script) == f"{output}1\n{error}"


async def test_the_iperf3_image_listens_and_its_log_is_in_a_dump(podwire_cluster: Cluster) -> None:
    await sh(podwire_cluster, "kubectl run iperf --image=networkstatic/iperf3 -- -s")
    await podwire_cluster.wait("pod/iperf")
    dump = await sh(podwire_cluster, "kubectl cluster-info dump")
    assert '"kind": "PodList"' in dump
    _, log, _ = dump.split("logs for container iperf of pod default/iperf ====")
    assert "Server listening on 5201" in log
    other = await sh(podwire_cluster, "kubectl cluster-info dump --namespaces kube-public -o yaml")
    assert "\n---\napiVersion: v1\nitems: []\nkind: PodList\n" in other


async def test_kube_proxy_restores_its_chains_after_nft_flush_ruleset(
    podwire_cluster: Cluster,
) -> None:
    count = "iptables-save | grep -c 'A KUBE-SERVICES'"
    before = await sh(podwire_cluster, count)
    assert before != "0\n"
    assert await sh(podwire_cluster, f"nft flush ruleset; {count}") == "0\n"
    async with asyncio.timeout(120):
        while await sh(podwire_cluster, count) != before:
            await asyncio.sleep(1)
