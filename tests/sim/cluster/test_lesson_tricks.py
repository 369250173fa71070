"""A lesson's fault survives a reboot, and ``verify`` finds the tricks that solve a lesson."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.learn import catalog, text, verification
from podwire.apps.learn.exercise import describe
from podwire.apps.learn.lesson import TRICK_NAMES, parse
from podwire.diagnosis.lasting_findings import settled_findings
from tests.support.lessons import EXAMPLE, example_with, on_broken_cluster, perform

if TYPE_CHECKING:
    from podwire.apps.learn.exercise import Exercise

WAIT = {"kubectl": "wait --for=condition=Ready pod --all"}
REQUEST = {"goal": "x", "pod": "client", "run": "curl -fsS -m 2 http://web"}
ISOLATION = """apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: isolate}
spec: {podSelector: {}}"""


def on(machine: str, script: str) -> dict[str, str]:
    return {"node": machine, "run": script}


def reboot(machine: str, how: str = "crash") -> list[dict[str, str]]:
    return [{how: machine}, {"heal": machine}]


async def output(exercise: Exercise, machine: str, script: str) -> str:
    return (await exercise.machines.run_on_node(machine, ("sh", "-c", script))).stdout


def test_a_reboot_brings_back_the_fault_until_the_boot_script_is_repaired_too() -> None:
    async def scenario(exercise: Exercise) -> None:
        await exercise.perform(exercise.lesson.solution)
        await perform(exercise, *reboot("node-1", "poweroff"))
        await asyncio.sleep(10)
        results, _ = await exercise.review({})
        assert "FAIL" in (report := text.outcome(results, exercise.lesson))
        assert "Rebooted: node-1." in report
        machines = exercise.machines
        async with machines.connect("node-1") as node:
            (change,) = (await node.journal())["changes"]
        assert change["undo"] == [["sysctl", "-w", "net.ipv4.ip_forward=1"]]
        findings, _ = await settled_findings(exercise._api, machines.status, machines.transport)
        assert "ip_forward" in findings[0].cause

        await perform(exercise, on("node-1", "sed -i /ip_forward/s/0/1/ /etc/rc.local"))
        await perform(exercise, *reboot("node-1"))
        assert describe(await exercise.check(60)) == ""

    on_broken_cluster(EXAMPLE, scenario)


@pytest.mark.thorough("tor-0")
@pytest.mark.parametrize("machine", ["client-0", "tor-0"])
def test_a_boot_repeats_only_the_steps_whose_effect_it_has_wiped(machine: str) -> None:
    cluster = {"nodes": 1, "clients": 1} | ({"racks": 1} if machine == "tor-0" else {})
    setup = [
        on(machine, "echo once >>/tmp/file"),
        on(machine, "nc -lk 9000 >/dev/null 2>&1 &"),
        on(machine, "ip netns add extra"),
        on(machine, "mkdir /tmp/new; iptables-restore -n <<E\n*filter\n-N KEPT\nCOMMIT\nE\nexit 0"),
    ]
    fault = [on(machine, "ip route add blackhole 192.0.2.0/24")]
    check = {"goal": "x", **on(machine, "ip route | grep blackhole"), "exitCode": 1}
    source = example_with(cluster=cluster, setup=setup, fault=fault, checks=[check], solution=fault)

    async def scenario(exercise: Exercise) -> None:
        await perform(exercise, *reboot(machine))
        state = "cat /tmp/file; ps; ip netns; iptables -S; ip route"
        seen = await output(exercise, machine, state)
        for word in ("once", "nc -lk 9000", "extra", "KEPT", "blackhole"):
            assert seen.count(word) == 1, seen

    on_broken_cluster(source, scenario)


def test_a_lesson_that_reboots_a_machine_itself_loses_the_earlier_steps() -> None:
    """The fault is a reboot that loses a route, and the solution is one that loses a rule."""
    setup = [on("node-0", "ip route add blackhole 192.0.2.0/24")]
    fault = [*reboot("node-0"), on("node-1", "iptables -N WRONG")]
    checks = [
        {"goal": "x", **on("node-0", "ip route | grep -q blackhole")},
        {"goal": "y", **on("node-1", "iptables -S WRONG"), "exitCode": 1},
    ]
    source = example_with(setup=setup, fault=fault, checks=checks, solution=reboot("node-1"))

    async def scenario(exercise: Exercise) -> None:
        await exercise.perform(exercise.lesson.solution)
        assert [bool(each.problem) for each in await exercise.check()] == [True, False]

    on_broken_cluster(source, scenario)


def test_checks_do_not_pass_before_a_machine_has_run_its_boot_script() -> None:
    check = {"goal": "x", **on("node-1", "sysctl -n net.ipv4.tcp_syn_retries"), "output": "6"}
    fault = [on("node-1", "sleep 20; sysctl -w net.ipv4.tcp_syn_retries=1")]

    async def scenario(exercise: Exercise) -> None:
        rebooting = asyncio.create_task(perform(exercise, *reboot("node-1")))
        await asyncio.sleep(5)
        assert "node-1 is still booting" in describe(await exercise.check())
        await rebooting
        assert "unexpected output: 1" in describe(await exercise.check())

    on_broken_cluster(example_with(fault=fault, checks=[check]), scenario)


def test_a_boot_script_that_never_ends_delays_the_machine_only_for_a_while() -> None:
    async def scenario(exercise: Exercise) -> None:
        await perform(exercise, on("node-0", "echo 'echo begun; sleep infinity' >/etc/rc.local"))
        await perform(exercise, *reboot("node-0"))
        assert await output(exercise, "node-0", "cat /var/log/rc.local.log") == "begun\n"

    on_broken_cluster(EXAMPLE, scenario)


# For each trick, the fields of a lesson that it solves, and the action that does it.
WEAK_LESSONS: dict[str, tuple[dict[str, Any], str]] = {
    "restart": ({"fault": [on("node-0", "ip link del flannel.1")]}, "restarting the daemons"),
    "recreate": (
        {"fault": [WAIT, {"pod": "web", "run": "rm /usr/share/nginx/html/index.html"}]},
        "recreating the pods",
    ),
    "reboot": (
        {"fault": [WAIT, {"pod": "client", "run": "echo 192.0.2.1 web >>/etc/hosts"}]},
        "rebooting node-0, node-1",
    ),
    "open": (
        {"cluster": {"nodes": 2, "network": "calico"}, "fault": [{"apply": ISOLATION}]},
        "adding a NetworkPolicy that allows everything",
    ),
    "flush": (
        {"fault": [on("node-1", "iptables -t raw -I PREROUTING -p udp --dport 8472 -j DROP")]},
        "flushing the raw table of iptables on node-1",
    ),
    "accept": (
        {"fault": [on("node-1", "iptables -I INPUT -p udp --dport 8472 -j DROP")]},
        "accepting everything in the filter table of iptables on node-1",
    ),
}


@pytest.mark.thorough("restart", "recreate", "reboot", "open")
@pytest.mark.parametrize("name", TRICK_NAMES)
def test_a_trick_that_solves_a_lesson_is_noted(name: str) -> None:
    fields, action = WEAK_LESSONS[name]
    others = [each for each in TRICK_NAMES if each != name]
    lesson = parse(example_with(**fields, checks=[REQUEST], validTricks=others), "")
    reports = list[tuple[str, ...]]()
    verification.verify_tricks(lesson, lambda *row: reports.append(row))
    ((line, status),) = reports
    assert line.startswith(f"trick {name}: {action} solves the lesson; ")
    assert f"'validTricks: [{name}]'" in line
    assert status == "note"


@pytest.mark.thorough(*(name for name in catalog.NAMES if name != "overlay"))
@pytest.mark.parametrize("name", catalog.NAMES)
def test_a_built_in_lesson_resists_the_tricks(name: str) -> None:
    lesson, reports = parse(catalog.read_source(name), name), list[tuple[str, ...]]()
    verification.verify_tricks(lesson, lambda *row: reports.append(row))
    assert [row for row in reports if "note" in row] == []
    tried = {row[0].partition(":")[0].removeprefix("trick ") for row in reports}
    assert tried >= {"recreate", "reboot", "flush", "accept"}


def node_1(*commands: str) -> list[dict[str, str]]:
    return [on("node-1", "\n".join(commands))]


def allow(rules: str) -> list[dict[str, str]]:
    client = '"from":[{"podSelector":{"matchLabels":{"app":"client"}}}]'
    patch = '{"spec":{"ingress":[%s]}}' % rules.replace("CLIENT", client)  # noqa: UP031
    return [{"kubectl": f"patch netpol protect-web --type=merge -p '{patch}'"}]


RAW = "iptables -t raw"
RANGE = "-p udp --dport 1024:9999 -j DROP"
MOVE_TUNNEL = """key=/coreos.com/network/config
export ETCDCTL_ENDPOINTS=http://172.17.4.51:2379
config=$(etcdctl get $key --print-value-only | sed 's/"vxlan"/"vxlan", "Port": 14789/')
etcdctl put $key "$config"
"""
OTHER_REPAIRS = {
    "overlay-delete": node_1(f"iptables -D HARDENING {RANGE}"),
    "overlay-narrow": node_1("iptables -I INPUT -s 172.17.4.201 -p udp --dport 8472 -j ACCEPT"),
    "overlay-edit": node_1(
        "iptables -R HARDENING 5 -p udp -m multiport --dports 1024:8471,8473:9999 -j DROP"
    ),
    "overlay-port": [
        on("node-0", MOVE_TUNNEL),
        *(on(name, "systemctl restart flanneld") for name in ("node-0", "node-1")),
    ],
    "bgp-delete": node_1(
        f"{RAW} -D PREROUTING -p tcp --dport 100:442 -j DROP",
        f"{RAW} -D PREROUTING -p tcp --sport 100:442 -j DROP",
        "birdc restart all",
    ),
    "bgp-narrow": node_1(
        f"{RAW} -I PREROUTING -s 172.17.4.201 -p tcp -m multiport --ports 179 -j RETURN",
        "birdc restart all",
    ),
    "gossip-empty": node_1("iptables -F LEGACY-APP"),
    "gossip-unhook": node_1("iptables -D INPUT -j LEGACY-APP", "iptables -D OUTPUT -j LEGACY-APP"),
    "gossip-edit": node_1(
        "iptables -R LEGACY-APP 1 -p udp --dport 7900:7945 -j DROP",
        "iptables -R LEGACY-APP 2 -p tcp --dport 7900:7945 -j DROP",
    ),
    "mtu-device": node_1("ip link set flannel.1 mtu 1450"),
    "mtu-narrow": node_1("iptables -I OUTPUT -p icmp --icmp-type fragmentation-needed -j ACCEPT"),
    "mtu-restart": node_1("systemctl restart flanneld"),
    "policies-both": allow('{CLIENT,"ports":[{"port":80},{"port":8080}]}'),
    "policies-range": allow('{CLIENT,"ports":[{"port":80,"endPort":8080}]}'),
}


@pytest.mark.thorough(*list(OTHER_REPAIRS)[1:])
@pytest.mark.parametrize("name", OTHER_REPAIRS)
def test_a_repair_that_keeps_the_rest_of_the_firewall_passes(name: str) -> None:
    async def scenario(exercise: Exercise) -> None:
        await perform(exercise, *OTHER_REPAIRS[name])
        assert describe(await exercise.check()) == ""

    on_broken_cluster(catalog.read_source(name.partition("-")[0]), scenario)
