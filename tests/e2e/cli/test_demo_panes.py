"""``podwire demo --tmux``, with a tmux socket in the test's directory."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.host.control.supervisor_messages import remedy_of
from tests.support.documented_commands import read_section
from tests.support.harness import Podwire, wait_for
from tests.support.terminals import name_with_free_block
from tests.support.without_kubectl import hide_kubectl

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(shutil.which("tmux") is None, reason="tmux is not installed"),
]


def attach_command(output: str) -> str:
    [command] = re.findall(r"attach[a-z ]*: (.*)", output)
    return str(command)


def check_the_pane_of_a_node(podwire: Podwire, tmux: list[str]) -> None:
    """It has short lines without the kubelet's, and survives Ctrl-C."""
    node, logs = ":0.2", ":1"

    def text(pane: str) -> str:
        return podwire.run([*tmux, "capture-pane", "-p", "-S", "-", "-t", pane]).out

    wait_for("a route in one row", lambda: re.search(r"^route added: .* onlink$", text(node), re.M))
    assert "hold time 90 s" in text(node)
    assert "probe: sends KEEPALIVE to node-1" in text(node)
    wait_for("the complete log", lambda: " I node-0.kubelet: ready" in text(logs))
    assert "kubelet: ready" not in text(node)
    podwire.run([*tmux, "send-keys", "-t", node, "C-c"])
    wait_for("the node has stopped", lambda: "Press Enter" in text(node))
    [stopped] = podwire.status()["stopped"]
    assert remedy_of(stopped["outage"]) == "Press Enter in the demo's pane of node-0"
    podwire.run([*tmux, "send-keys", "-t", node, "Enter"])
    wait_for("it is ready again", lambda: text(node).count("ready: node node-0") == 2)


def check_a_small_terminal(podwire: Podwire, tmux: list[str]) -> None:
    """The panes are arranged and wrapped again, and etcd's shows both claims in green."""
    etcd = [*tmux, "capture-pane", "-p", "-e", "-t", ":0.0"]
    podwire.run([*tmux, "resize-window", "-t", ":0", "-x", "80", "-y", "23"])
    claim = r"block claimed: \S+ by\S*\n\S*    node-\d"
    wait_for("the claims", lambda: len(re.findall(claim, podwire.run(etcd).out)) == 2)
    assert "\x1b[32mblock claimed" in podwire.run(etcd).out
    sizes = [*tmux, "list-panes", "-t", ":0", "-F", "#{pane_height}"]
    wait_for("the layout", lambda: podwire.run(sizes).out.split() == ["4", "4", "8", "8", "8"])
    podwire.run([*tmux, "resize-window", "-t", ":0", "-x", "160", "-y", "44"])
    wait_for("the first layout", lambda: podwire.run(sizes).out.split()[-1] == "12")


def test_each_component_has_a_pane_and_exiting_leaves_nothing(home: Path, tmp_path: Path) -> None:
    odd = home / "a $b '#S;"
    odd.mkdir()
    podwire = Podwire(odd, name_with_free_block("t"))
    hide_kubectl(podwire, tmp_path, "tmux", "env")
    podwire.env |= {"TMUX_TMPDIR": str(odd), "TMUX": f"{odd}/outer,1,0", "SHELL": "/bin/sh"}
    podwire.env |= {"PODWIRE_CLUSTER": "outer", "NO_COLOR": ""}
    (step,) = read_section("terminals", "All terminals in one window").steps
    options = ("--name", podwire.name, "--detach", "--expiry", "90s")
    out = podwire.run([*shlex.split(step.commands[0]), *options]).out
    tmux = shlex.split(attach_command(out))[:-1]
    try:
        titles = podwire.run([*tmux, "list-panes", "-F", "#{pane_title}"]).out.split()
        assert titles == ["etcd", "controlplane", "node-0", "node-1", "shell"]
        status = podwire.status()
        assert (status["up"], status["network"]) == (True, "calico")
        check_a_small_terminal(podwire, tmux)
        check_the_pane_of_a_node(podwire, tmux)
        podwire.run([*tmux, "send-keys", 'test -f "$KUBECONFIG" && echo found-$((1 + 1))', "Enter"])
        screen = [*tmux, "capture-pane", "-p", "-J"]
        wait_for("the shell has the kubeconfig", lambda: "found-2" in podwire.run(screen).out)
        assert f"podwire poweroff --name {podwire.name} node-1" in podwire.run(screen).out
        [suggested] = re.findall(r"^ +(.* run web .*)", podwire.run(screen).out, re.M)
        podwire.run([*tmux, "send-keys", suggested, "Enter"])
        wait_for("the suggested command works", lambda: "web created" in podwire.run(screen).out)
        pods = ["podwire", "kubectl", "--name", podwire.name, "get", "pods", "-o", "wide"]
        assert "node-1" in podwire.run(pods).out
        podwire.run([*tmux, "send-keys", 'echo "in $PODWIRE_CLUSTER"', "Enter"])
        wait_for("the shell's selection", lambda: f"in {podwire.name}" in podwire.run(screen).out)
        podwire.run([*tmux, "new-window"])
        typed = 'test "$(podwire kubeconfig)" = "$KUBECONFIG" && echo "new $PODWIRE_CLUSTER"'
        podwire.run([*tmux, "send-keys", typed, "Enter"])
        wait_for("a new window has it", lambda: f"new {podwire.name}" in podwire.run(screen).out)
        podwire.run([*tmux, "kill-window"])
        podwire.podwire("hang", "node-1")
        podwire.run([*tmux, "send-keys", "exit", "Enter"])
        wait_for("all files are removed", lambda: not [*odd.iterdir()])
    finally:
        podwire.run([*tmux, "kill-server"], check=False)


def test_status_leads_back_to_the_session_and_down_ends_only_that(home: Path) -> None:
    odd = home / "a $b '"
    odd.mkdir()
    podwire = Podwire(odd, name_with_free_block("t"))
    podwire.env |= {"TMUX_TMPDIR": str(odd), "SHELL": "/bin/sh"}
    attach = attach_command(podwire.podwire("demo", "--tmux", "--detach", "--nodes", "1").out)
    tmux, users_tmux = shlex.split(attach)[:-1], ["tmux", "-S", str(home / "own")]
    try:
        podwire.run([*users_tmux, "-f", os.devnull, "new-session", "-d", "-s", podwire.name])
        assert attach_command(podwire.podwire("status").out) == attach
        assert podwire.status()["tmux_attach"] == attach
        assert attach_command(podwire.podwire("demo", "--tmux", check=False).err) == attach
        assert "podwire down" in podwire.podwire("stop", check=False).err
        titles = podwire.run([*tmux, "list-panes", "-F", "#{pane_title} #{pane_left}"]).out
        assert titles.splitlines() == ["etcd 0", "controlplane 0", "node-0 81", "shell 0"]

        for pane in (":0.2", ":0.1"):
            podwire.run([*tmux, "send-keys", "-t", pane, "C-c"])
        wait_for("only etcd runs", lambda: podwire.podwire("status", check=False).code == 2)
        assert attach_command(podwire.podwire("status", check=False).err) == attach

        assert podwire.podwire("down").out == f"cluster {podwire.name!r} is down\n"
        assert not [*odd.iterdir()]
        podwire.run([*users_tmux, "has-session", "-t", podwire.name])
    finally:
        for server in (tmux, users_tmux):
            podwire.run([*server, "kill-server"], check=False)


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (["--tmux"], "needs a terminal; add --detach"),
        (["--tmux", "--nodes", "7"], "between 1 and 6"),
        (["--tmux", "--keep"], "--keep does not apply"),
        (["--show", "packets"], "--show applies only with --tmux"),
        (["--tmux", "--show", "packet"], "unknown value 'packet'"),
        (["--expiry", "9s"], "--expiry applies only with --tmux"),
        (["--tmux", "--expiry", "1s"], "--expiry: network.leaseDuration: '1s' is not"),
        (["--tmux", "--expiry", "9s", "--network", "gossip"], "does not apply to gossip"),
        (["--detach"], "apply only with --tmux"),
    ],
)
def test_bad_options_are_rejected(home: Path, options: list[str], error: str) -> None:
    done = Podwire(home, "rejected").podwire("demo", *options, check=False)
    assert (done.code, error in done.err) == (2, True)


def test_tmux_is_required(home: Path) -> None:
    podwire = Podwire(home, "rejected")
    podwire.env["PATH"] = str(home)
    done = podwire.run([sys.executable, "-m", "podwire", "demo", "--tmux"], check=False)
    assert (done.code, "needs tmux" in done.err) == (2, True)
