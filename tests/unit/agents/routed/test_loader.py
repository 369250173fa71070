"""Loading a network from a Python file, and the inputs that must never do so."""

from __future__ import annotations

import contextlib
import json
import re

import pytest

from podwire import Cluster, UsageError
from podwire.agents import networks
from podwire.apps.compare.options import parse_clocks
from podwire.apps.learn.lesson import parse
from podwire.cli.main import main
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.request import Record, Request
from podwire.cluster.state.stored import read_record, write_record
from podwire.cluster.state.summary import write_summary
from podwire.cluster.virtual.unsupported import check_supported
from podwire.testing.search.replay_file import read_replay
from tests.support.browser_session import Page
from tests.support.paths import ROOT

HEAD = "from podwire.networks import RoutingProtocol\nclass Mine(RoutingProtocol):\n"
DAEMON = HEAD.replace("RoutingProtocol", "RoutingDaemon")
REJECTED = "only an explicit argument can name it"


def load(file, text=None):
    return load_spec(text, network=networks.from_argument(file)).network


@pytest.mark.parametrize(
    ("code", "error"),
    [
        ("\ndef (", "mine.py:2: SyntaxError"),
        ("import yaml\nyaml.safe_load('{')", "mine.py:2: ParserError"),
        ("raise SystemExit(3)", "mine.py:1: SystemExit: 3"),
        ("", "mine.py must define one subclass"),
        (HEAD + " pass\nclass Other(RoutingProtocol): pass", "found Mine, Other"),
        (HEAD + " def receive(self, body): pass", "mine.py:3: this function is called as receive("),
        (HEAD + " def recieve(self): pass", "mine.py:3: Podwire never calls recieve; rename"),
        (HEAD + " def on_receive(self): pass", "rename it to receive"),
        (HEAD + " def Start(self): pass", "rename it to start"),
        (HEAD + " settings = {'hops': []}", "Mine.settings: hops must be a number"),
        (HEAD + " def start(self):\n  while True: time.sleep(1)", "mine.py:4: this endless loop"),
        (HEAD + " def start(self): self.run()\n def run(self):\n  while 1: sleep(1)", "self.every"),
        (DAEMON + " pass", "Mine needs a command"),
        (DAEMON + " command = 'bird'", "Mine needs configure(self, node)"),
    ],
)
def test_an_invalid_file_is_reported_with_its_line(tmp_path, code, error):
    (file := tmp_path / "mine.py").write_text(code)
    with pytest.raises(UsageError, match=re.escape(error)):
        load(file)


def test_a_real_daemon_is_rejected_in_virtual_time():
    file = networks.from_argument(ROOT / "examples/routing/babel.py")
    with pytest.raises(UsageError, match=r"babel\.py is not supported in virtual time"):
        check_supported(load_spec(None, network=file))
    with pytest.raises(UsageError, match="use --with processes"):
        parse_clocks("virtual", f"gossip,{file}")


@pytest.mark.parametrize("method", ["start(self): pass", "__init__(self): self.restart()"])
def test_a_similar_name_is_not_always_a_misspelling(tmp_path, method):
    (file := tmp_path / "mine.py").write_text(f"{HEAD} def restart(self): pass\n def {method}")
    assert load(file).name == "mine.py"


@pytest.mark.parametrize(
    "methods",
    [
        "start(self):\n  while True: sleep(0); break",
        "unused(self):\n  while True: sleep(1)",
        "start(self): Thread(target=self.run).start()\n def run(self):\n  while True: sleep(1)",
    ],
)
def test_a_sleeping_loop_that_need_not_block_is_accepted(tmp_path, methods):
    (file := tmp_path / "mine.py").write_text(f"{HEAD} def {methods}")
    assert load(file).name == "mine.py"


def test_settings_are_fields_and_an_edit_is_loaded(tmp_path):
    (file := tmp_path / "mine.py").write_text(HEAD + " settings = {'hops': 1}")
    changed = load(file, "network: {hops: 2}")
    assert (changed.name, changed.settings) == ("mine.py", {"hops": 2})
    assert changed == load(file), "a stopped cluster would not resume"
    with pytest.raises(UsageError, match=r"network\.hops: expected a number"):
        load(file, "network: {hops: many}")
    file.write_text(HEAD + " pass\nclass Better(Mine): settings = {'hops': 3}")
    assert load(file).settings == {"hops": 3}
    file.unlink()
    with pytest.raises(UsageError, match="cannot read"):
        load(file)


def test_the_top_level_prints_to_stderr_and_cannot_loop_forever(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("PODWIRE_PROTOCOL_CPU_SECONDS", "0.1")
    (file := tmp_path / "mine.py").write_text("print('hello')\nwhile True: pass")
    with pytest.raises(UsageError, match=r"mine\.py:2: .* endless loop"):
        load(file)
    assert capsys.readouterr() == ("", "hello\n")


def test_a_cluster_is_listed_without_its_file(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    (file := tmp_path / "mine.py").write_text(HEAD + " pass")
    request = Request(network=networks.from_argument(file), nodes=4)
    for directory in tmp_path / "new", tmp_path / "old":
        for folder in "logs", "etcd/wal", "nodes/a/etc/cni", "nodes/client-0":
            (directory / folder).mkdir(parents=True)
        (directory / "processes.lock").touch()
        write_record(directory, Record(request, 5))
    write_summary(tmp_path / "new", request, request.spec())
    file.unlink()
    assert main(["list", "-o", "json"]) == 0
    listed = [(each["nodes"], each["network"]) for each in json.loads(capsys.readouterr().out)]
    assert listed == [(4, "mine.py"), (1, "mine.py")]
    assert main(["start", "--name", "new"]) == 2
    assert "move the file back" in capsys.readouterr().err


@pytest.mark.parametrize(("length", "subnet_len"), [(16, 24), (23, 24), (25, 27)])
def test_the_default_subnet_fits_into_the_pod_cidr(tmp_path, length, subnet_len):
    file = tmp_path / "mine.py"
    file.write_text(HEAD + " pass")
    text = f"nodes: 2\nnetwork: {{podCIDR: 10.244.0.0/{length}}}"
    assert load(file, text).subnet_len == subnet_len


def test_a_file_can_define_a_whole_network():
    network = load(ROOT / "examples/own-network/static_routes.py", "network: {subnetLen: 25}")
    assert network.subnet_len == 25
    assert networks.find(network.name).protocol_view is None


@pytest.fixture
def forbidden(tmp_path, monkeypatch):
    """Return the path of a file, and fail the test if that has run."""
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path / "home"))
    file = tmp_path / "forbidden.py"
    file.write_text("import os\nos.unlink(__file__)")
    yield str(file)
    assert file.exists()


def test_a_cluster_file_cannot_name_a_file(forbidden, tmp_path, capsys):
    file = tmp_path / "cluster.yaml"
    for network in forbidden, {"type": forbidden}:
        file.write_text(json.dumps({"network": network}))
        with pytest.raises(UsageError, match=REJECTED):
            Cluster(file, time="virtual")
        for subcommand in "up", "controlplane", "node":
            assert main([subcommand, str(file)]) == 2
            assert REJECTED in capsys.readouterr().err


def test_a_lesson_cannot_name_a_file(forbidden):
    with pytest.raises(UsageError, match=REJECTED):
        parse(json.dumps({"cluster": {"network": forbidden}}), "lesson.yaml")


def test_a_link_cannot_name_a_file(forbidden):
    with contextlib.closing(Page()) as page:
        assert REJECTED in page.call("start", "failed", network=forbidden)["text"]


def test_a_replay_file_cannot_name_a_file(forbidden, tmp_path):
    (file := tmp_path / "replay.yaml").write_text(json.dumps({"network": forbidden, "faults": []}))
    with pytest.raises(UsageError, match="network"):
        read_replay(str(file))


def test_the_cluster_file_of_a_dump_cannot_name_a_file(forbidden, tmp_path, capsys):
    containers = [{"name": "web", "image": "nginx"}]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}}
    (dump := tmp_path / "dump.json").write_text(
        json.dumps(pod | {"spec": {"containers": containers}})
    )
    (file := tmp_path / "cluster.yaml").write_text(json.dumps({"network": forbidden}))
    assert main(["up", str(file), "--from", str(dump)]) == 2
    assert REJECTED in capsys.readouterr().err


def test_another_machine_cannot_name_a_file(forbidden, tmp_path):
    record = Record(Request(network=forbidden), 5)
    with pytest.raises(UsageError, match=REJECTED):
        Record.parse(record.to_json(), "offered").request.spec()
    # A machine that has joined stores what it was offered.
    (directory := tmp_path / "joined").mkdir()
    write_record(directory, Record(record.request._replace(machine="second"), 5))
    with pytest.raises(UsageError, match="many machines"):
        read_record(directory).request.spec()


def test_the_status_of_a_cluster_cannot_name_a_file(forbidden):
    assert networks.find(forbidden).units == ("routed",)
