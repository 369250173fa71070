"""Users' text passes through a cluster and a real shell, and the remedy still repairs the fault."""

from __future__ import annotations

import random
import shlex
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.diagnosis.core.model.obstacle import on_node, reported
from podwire.diagnosis.core.views import objects
from podwire.emulator.base.commands import Command, suggest, suggesting_for
from podwire.emulator.host.control.wants import one_command
from podwire.testing.report.builder import sections
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import evidence_of, set_scene
from tests.support.effort import examples
from tests.support.pasting import CONTROLS, FRAGMENTS, SHELL_SYNTAX, paste

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual", nodes=2, dns=False)

ROUNDS = 4
MAX_NAME_BYTES = 15
ON_NODE = ["podwire", "exec", "--name", "lab", "node-1", "--"]


words = st.lists(
    st.sampled_from(FRAGMENTS)
    | st.characters(codec="utf-8", min_codepoint=1, max_codepoint=0xAC, exclude_characters="/\xa0"),
    max_size=8,
).map("".join)


@given(cluster=words.filter(bool), node=words, arguments=st.lists(words, min_size=1, max_size=4))
@settings(max_examples=examples(100))
def test_bash_reads_the_arguments_of_a_command(
    cluster: str, node: str, arguments: list[str]
) -> None:
    obj = {"metadata": {"name": f"x{node}", "namespace": f"x{cluster}"}}
    script = shlex.join(arguments)
    with suggesting_for(cluster):
        commands = (
            suggest("nodes add", *arguments),
            on_node(node, [arguments, reported(one_command(script, script))]),
            objects.kubectl("logs", obj, "", *arguments),
        )
    enter = ["podwire", "exec", "--name", cluster, node, "--"]
    assert paste("; ".join(map(str, commands))) == [
        ["podwire", "nodes", "add", "--name", cluster, *arguments],
        [*enter, *arguments],
        [*enter, "sh", "-c", f"{script} && {script}"],
        ["kubectl", "-n", f"x{cluster}", "logs", f"x{node}", *arguments],
    ]


@given(arguments=st.lists(words, max_size=4))
def test_a_shell_without_ansi_c_quoting_runs_nothing_else(arguments: list[str]) -> None:
    (call,) = paste(str(Command("kubectl", tuple(arguments))), "sh")
    assert len(call) == 1 + len(arguments)


def text_of(rng: random.Random) -> str:
    return "x" + "".join(rng.choices(FRAGMENTS, k=12))


def name_of(rng: random.Random) -> str:
    name = "x" + "".join(rng.choices((*SHELL_SYNTAX, *CONTROLS), k=8))
    return name.encode()[:MAX_NAME_BYTES].decode(errors="ignore").replace("%", "")


async def run(cluster: Cluster, where: str, *argv: str) -> None:
    done = await cluster.exec(where, *argv)
    assert done.exit_code == 0, (argv, done.stderr)


def commands_of(remedy: str, prefix: list[str]) -> list[list[str]]:
    """Paste a remedy, and return the commands that it runs after ``prefix``."""
    calls = paste(remedy.partition(": ")[2])
    assert calls
    assert all(each[: len(prefix)] == prefix for each in calls), calls
    return [each[len(prefix) :] for each in calls]


def rules(rng: random.Random, traffic: list[str]) -> Iterator[tuple[str, list[str]]]:
    """Yield chains and rules that drop the traffic, as iptables-save orders their options."""
    for _ in range(ROUNDS):
        comment = ["-m", "comment", "--comment", text_of(rng)]
        yield name_of(rng), ["!", "-i", name_of(rng), *traffic, *comment, "-j", "DROP"]


@pytest.mark.parametrize(
    ("where", "protocol", "port"), [("node-1", "udp", "8472"), ("guarded", "tcp", "80")]
)
async def test_a_rule_is_removed_whatever_its_chain_interface_and_comment(
    podwire_cluster: Cluster, where: str, protocol: str, port: str
) -> None:
    cluster, rng = podwire_cluster, random.Random(where)
    await set_scene(cluster)
    guarded = pod("guarded", "node-1")
    tools = {"name": "tools", "image": "nicolaka/netshoot", "command": ["sleep", "infinity"]}
    tools["securityContext"] = {"capabilities": {"add": ["NET_ADMIN"]}}
    guarded["spec"]["containers"].insert(0, tools)
    await cluster.apply(guarded)
    await cluster.wait("pod/guarded")
    prefix = ON_NODE
    if where == "guarded":
        address = (await cluster.get("pod/guarded"))["status"]["podIP"]
        netns = (await evidence_of(cluster)).owners[address].namespace["name"]
        prefix = [*ON_NODE, "ip", "netns", "exec", netns]
    for chain, rule in rules(rng, ["-p", protocol, "-m", protocol, "--dport", port]):
        await run(cluster, where, "iptables", "-N", chain)
        await run(cluster, where, "iptables", "-A", chain, *rule)
        await run(cluster, where, "iptables", "-I", "INPUT", "-j", chain)
        with suggesting_for("lab"):
            trace = await cluster.trace("client", "guarded:80")
            found = await cluster.diagnose() if where == "node-1" else []
        assert trace.text.replace("\n", "").isprintable()
        assert trace.text.count("\nRemedy: ") == 1
        assert len(found) == (where == "node-1")
        removal = ["iptables", "-D", chain, *rule]
        for each in (trace, *found):
            assert each.cause.isprintable()
            assert commands_of(each.remedy, prefix) == [removal]
        await run(cluster, where, *removal)
        assert (await cluster.trace("client", "guarded:80")).delivered


async def test_a_route_is_removed_whatever_the_name_of_its_device(podwire_cluster: Cluster) -> None:
    cluster, rng = podwire_cluster, random.Random(1)
    await set_scene(cluster)
    address = (await cluster.get("pod/client"))["status"]["podIP"]
    for _ in range(ROUNDS):
        device = name_of(rng)
        await run(cluster, "node-1", "ip", "link", "add", device, "type", "dummy")
        await run(cluster, "node-1", "ip", "link", "set", device, "up")
        await run(cluster, "node-1", "ip", "route", "add", address, "dev", device)
        with suggesting_for("lab"):
            (finding,) = await cluster.diagnose()
            trace = await cluster.trace("w1", "client")
        (removal,) = commands_of(finding.remedy, ON_NODE)
        assert removal[:6] == ["ip", "route", "del", f"{address}/32", "dev", device]
        assert commands_of(trace.remedy, ON_NODE) == [removal]
        assert (finding.cause + trace.text.replace("\n", "")).isprintable()
        await run(cluster, "node-1", *removal)
        assert await cluster.diagnose() == []


async def test_messages_of_containers_are_escaped(podwire_cluster: Cluster) -> None:
    cluster, text = podwire_cluster, "marker" + "".join(CONTROLS) + "\nRemedy: forged"
    fail = ["sh", "-c", 'printf %s "$0"; exit 1', text]
    for each in (
        pod("probe", "node-0", container={"readinessProbe": {"exec": {"command": fail}}}),
        pod("image", "node-0", image=text),
        pod("command", "node-0", image="busybox", command=[text]),
    ):
        await cluster.apply(each)
        await cluster.apply(service(each["metadata"]["name"]))
    with pytest.raises(TimeoutError, match="marker") as timeout:
        # After two minutes, a failing probe is no longer part of a slow start.
        await cluster.wait("pod/image", timeout=130)
    assert str(timeout.value).isprintable()
    found = await cluster.diagnose()
    assert sum("marker" in each.cause for each in found) == 3, found
    assert all("".join((e.cause, e.remedy, *e.effects)).isprintable() for e in found)
    for report in (
        (await cluster.trace("node-0", "probe:80")).text,
        "\n".join((await sections(cluster)).values()),
        (await cluster.exec("node-0", "kubectl", "get", "events")).stdout,
        (await cluster.exec("node-0", "kubectl", "describe", "pods")).stdout,
    ):
        assert "marker" in report
        assert report.replace("\n", "").isprintable(), report
