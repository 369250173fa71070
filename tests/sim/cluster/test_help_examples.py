"""The examples in the help texts work: values after "such as" or "as in", and quoted commands.

Subcommands that can use a virtual cluster run their values on one.  The others would start
processes, so their values pass the real parser and the subcommand's own validation.  Quoted
commands pass the real parser.  An example that this file cannot check fails the test.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import re
import shlex
import shutil
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from podwire.agents.calico.ctl.commands import find_kind
from podwire.agents.calico.ctl.main import make_parser as calicoctl_parser
from podwire.cli import compare, learn, overview
from podwire.cli.components.cluster_options import given_settings
from podwire.cli.lifecycle import demo_panes, launcher, up
from podwire.cli.main import complete_parser, parse
from podwire.cli.virtual_shell.commands import podwire_command
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.net.sim.world import simulate
from podwire.emulator.userland.shell.commands.table import node_commands
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from podwire.testing.backends.virtual import Simulated

if TYPE_CHECKING:
    from collections.abc import Iterator

    import pytest

_VALUE = r"""(?:'[^']*'|[^\s;()]*[^\s;(),])"""
_SEPARATOR = r"(?:,? or |, )"
# An enumeration ends where the sentence continues.
_ITEM = rf"(?!(?:a|accepted|an|one|or|that|the|up|which|with|and) ){_VALUE}"
VALUES = re.compile(rf"(?:such as|as in) ({_ITEM}(?:{_SEPARATOR}{_ITEM})*)")
COMMANDS = re.compile(r"(?:'|\$\(|^  )podwire ([a-z][^'|>)#\n]*)", re.MULTILINE)

PROTOCOL = Path(__file__).parents[3] / "examples/routing/distance_vector.py"
WEB = "kubectl create deployment web --image=nginx && kubectl expose deployment web --port=80"
# By subcommand, or by subcommand and option: a command line with a place for the example.
ON_CLUSTER = {
    **{
        name: f"podwire {name} {{}}" for name in ("cut", "crash", "hang", "slow", "changes", "logs")
    },
    # These subcommands share a help text, which excludes the example for some of them.
    **dict.fromkeys(
        ("crash --delay", "hang --delay", "poweroff --delay", "slow --delay"),
        "podwire slow {} node-0/kube-proxy",
    ),
    "poweroff": "podwire hang {}",
    "heal": "podwire crash node-0/kube-proxy; podwire heal {}",
    "impair": "podwire impair --delay=1s {} node-0",
    "exec": "podwire exec {} -- true",
    "shell": "echo exit | podwire shell {}",
    "trace": "podwire trace {} node-0 node-0",
    # A capture needs a process, so only the interface's name is checked.
    "capture": "ip link show {}",
}


def check_up(args: argparse.Namespace) -> None:
    up.request_of(args)
    if args.ttl:
        launcher.parse_ttl(args.ttl)


# By subcommand: a command line, and the function that validates its arguments.
VALIDATED = {
    "compare": ("compare --topology=ring --networks=gossip {}", compare._topology_jobs),
    "up": ("up {}", check_up),
    "start": ("up {}", check_up),  # it merges these options into those of "up"
    "controlplane": ("controlplane {}", given_settings),
    "node": ("node {}", given_settings),
    "learn": ("learn replay x {}", lambda args: learn._parse_time_limit(args.time_limit)),
    "demo": ("demo --tmux {}", lambda args: demo_panes._cluster_file("flannel", 2, args.expiry)),
    "kind": ("kind create cluster {}", lambda _: None),  # its parser validates
    "calicoctl": ("calicoctl get {}", lambda args: find_kind(args.argv[-1])),
}


def texts_of(parser: argparse.ArgumentParser, name: str) -> Iterator[tuple[str, str, str]]:
    """Yield each help text after its subcommand and its option, if it has one."""
    yield name, "", f"{parser.description or ''}\n{parser.epilog or ''}"
    for action in parser._actions:
        yield name, max(action.option_strings, key=len, default=""), action.help or ""
        if isinstance(action, argparse._SubParsersAction):
            for word, inner in action.choices.items():
                yield from texts_of(inner, name or word)


@functools.cache
def all_texts() -> list[tuple[str, str, str]]:
    texts = [*texts_of(complete_parser(), ""), *texts_of(calicoctl_parser(), "calicoctl")]
    return [*texts, ("", "", overview.FIRST_STEPS)]


def examples() -> Iterator[tuple[str, str, str]]:
    """Yield each example's subcommand, its option, and its words on a command line."""
    for name, option, text in all_texts():
        for listed in VALUES.findall(text):
            for value in re.findall(rf"(?:^|{_SEPARATOR})({_VALUE})", listed):
                yield name, option, f"{option} {value}"


def test_values_pass_validation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copy(PROTOCOL, tmp_path / "my_protocol.py")
    monkeypatch.chdir(tmp_path)
    found = [(name, words) for name, _, words in examples() if name not in ON_CLUSTER]
    assert {("compare", "--sweep probeInterval=500ms,1s"), ("up", "--ttl 1h30m")} <= {*found}
    for name, words in found:
        line, validate = VALIDATED[name]
        validate(parse(shlex.split(line.format(words)))[1])


def test_values_work_on_a_cluster() -> None:
    lines = dict.fromkeys(
        ON_CLUSTER.get(f"{name} {option}", ON_CLUSTER[name]).format(words)
        for name, option, words in examples()
        if name in ON_CLUSTER
    )
    assert "podwire impair --delay=1s --rate 1gbit node-0" in lines

    async def scenario(_: object) -> None:
        machines = Simulated(load_spec("nodes: 1"))
        await machines.start()
        commands = node_commands({"podwire": podwire_command(machines)})
        try:
            for line in (WEB, *lines):
                out = Buffer()
                ctx = machines._node("node-0").node.shell(stdout=out, stderr=out)
                script = f"{line}; podwire heal; kubectl wait --for=condition=Ready pod --all"
                code = await run_command(replace(ctx, commands=commands), ["sh", "-ec", script])
                assert code == 0, f"{line}: {out.text}"
        finally:
            await machines.stop()

    simulate(scenario, seed=1)


def test_quoted_commands_are_parsed(capsys: pytest.CaptureFixture[str]) -> None:
    commands = {each.strip() for *_, text in all_texts() for each in COMMANDS.findall(text)}
    assert {"up --detach", "completion fish"} <= commands
    for command in commands:
        with contextlib.suppress(SystemExit):
            parse(shlex.split(command))
        # A text may only refer to a subcommand or an option.
        error = capsys.readouterr().err
        assert not error or re.search("are required|expected one argument", error), command
