"""What remains of a demo in tmux after its session has ended."""

from __future__ import annotations

import os
import socket
from unittest.mock import Mock

from podwire.cli.lifecycle import demo_panes
from podwire.cli.lifecycle.demo_session import find_session
from podwire.cluster.client.outages import outage_of
from podwire.cluster.state.start_records import RecordFiles, StartRecord, Terminal
from podwire.cluster.state.switches import switch_of


def test_only_the_components_of_the_demo_end_with_it(tmp_path, monkeypatch) -> None:
    def killed(name: str, *arguments: str) -> RecordFiles:
        files = RecordFiles(switch_of(tmp_path / "demo", name))
        files.switch.parent.mkdir(parents=True, exist_ok=True)
        os.close(files.lock())
        files.write(StartRecord(Terminal(["podwire", "node", *arguments], "/", {}), pid=0))
        return files

    scratch = tmp_path / "scratch"
    own, added = killed("node-0", f"{scratch}/cluster.yaml"), killed("extra")
    directory = Mock(is_running=Mock(side_effect=[True, False]))
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    monkeypatch.setattr(demo_panes, "Tmux", Mock())
    monkeypatch.setattr(demo_panes, "ClusterDirectory", lambda _: directory)
    demo_panes.clean_up("demo", scratch, "http://e:1")

    outage = outage_of("node-0", own.observe())
    assert (outage["state"], outage["problem"]) == ("stopped", "has ended with the demo")
    assert outage["command"] == "podwire down"
    assert outage_of("extra", added.observe())["state"] == "killed"


def test_a_session_needs_a_live_server_of_this_user(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)  # keeps the socket's path short
    files = RecordFiles(switch_of(tmp_path, "node-0"))
    files.switch.parent.mkdir(parents=True)
    os.close(files.lock())
    files.write(StartRecord(Terminal([], "/", {}, demo="running", tmux_socket="tmux"), pid=0))
    assert find_session(tmp_path) is None
    with socket.create_server("tmux", family=socket.AF_UNIX):
        assert str(find_session(tmp_path).attach_command) == "tmux -S tmux attach"
        with monkeypatch.context() as patch:
            patch.setattr(os, "geteuid", lambda: os.getuid() + 1)
            assert find_session(tmp_path) is None
    assert find_session(tmp_path) is None
