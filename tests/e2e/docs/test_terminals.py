"""Types the scripts of docs/terminals.md, and waits for each line of output that they show."""

from __future__ import annotations

import contextlib
import re
import shlex
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.paths import ROOT
from tests.support.terminals import Terminals, etcd_flags, name_with_free_block

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

PROMPT = re.compile(r"\[([\w-]+)\]\$ (.*)")
# flannel's subnets, the cluster's loopback range, and ephemeral ports.
VARYING = re.compile(r"(?<=\b10\.2\.)\d+\.\d+|(?<= 127\.)\d+|(?<=:)\d{4,5}(?= >)")


def script(heading: str) -> list[str]:
    page = (ROOT / "docs/terminals.md").read_text()
    section = page.split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    return "".join(re.findall(r"```console\n(.*?)```", section, re.DOTALL)).splitlines()


def terminal_of(line: str) -> str:
    return re.split(r"[.:]", line)[0]


class Presenter:
    """Has a separate cluster name and etcd, where a reader uses the defaults."""

    def __init__(self, terminals: Terminals) -> None:
        self.terminals = terminals
        self.podwire = terminals.podwire
        self.podwire.env["PODWIRE_CLUSTER"] = self.podwire.name
        self.etcd_url = f"http://{OWN_PREFIX}.0.77:2379"
        # How much each terminal had printed before the last command.
        self.earlier: dict[str, int] = {}

    def screen(self, terminal: str) -> str:
        return self.terminals.screen(terminal).read_text()

    def type(self, terminal: str, command: str) -> None:
        self.earlier = {name: len(self.screen(name)) for name in self.terminals.running}
        if terminal == "shell":
            self.podwire.run(["sh", "-c", command])
            return
        options = ["--cluster", self.podwire.name, "--etcd-endpoints", self.etcd_url]
        if terminal == "etcd":
            options = etcd_flags(self.podwire.home / "etcd-data", self.etcd_url)
        self.terminals.role(terminal, *shlex.split(command)[1:], *options)

    def has_printed(self, line: str) -> bool:
        terminal = terminal_of(line)
        pattern = ".*".join(map(re.escape, VARYING.sub("N", line).split("…")))
        new = VARYING.sub("N", self.screen(terminal)[self.earlier.get(terminal, 0) :])
        return bool(re.search(rf"^\S+ I {pattern}$", new, re.MULTILINE))

    def expect(self, line: str) -> None:
        try:
            wait_for(line, lambda: self.has_printed(line))
        except BaseException as error:
            error.add_note(self.screen(terminal_of(line)))
            raise


def check_that_a_trace_is_one_connection(presenter: Presenter) -> None:
    """The probes of the matrix are omitted too, unlike the user's ping that follows them."""
    placement = shlex.quote('{"spec": {"nodeName": "node-1"}}')
    presenter.type("shell", f"podwire kubectl run c --image=nginx --overrides={placement}")
    presenter.type("shell", "podwire kubectl wait --for=condition=Ready pod/c")
    address = presenter.podwire.run(
        ["podwire", "kubectl", "get", "pod", "web", "-o", "jsonpath={.status.podIP}"]
    ).out
    presenter.type(
        "shell",
        f"podwire trace c {address}:80 && podwire trace --matrix && "
        f"podwire exec node-1 -- ping -c 1 {address}",
    )
    presenter.expect("node-1.packet: to node-0: … ICMP echo request")
    new = presenter.screen("node-1")[presenter.earlier["node-1"] :]
    flows = re.findall(r"packet: (?:to|from) \S+ \S+ > \S+ (\w+)", new)
    assert flows == ["TCP", "ICMP"]


@pytest.mark.parametrize("heading", ["flannel", "Calico", "Gossip"])
def test_the_terminals_print_what_the_script_shows(heading: str, home: Path) -> None:
    podwire = Podwire(home, name_with_free_block("terminals"))
    with contextlib.closing(Terminals(podwire)) as terminals:
        presenter = Presenter(terminals)
        for line in script(heading):
            if typed := PROMPT.fullmatch(line):
                presenter.type(*typed.groups())
            else:
                presenter.expect(line)
        if heading == "flannel":
            check_that_a_trace_is_one_connection(presenter)
        assert "/registry" not in presenter.screen("etcd")
        without_options = presenter.screen("node-1" if heading == "Calico" else "node-0")
        assert not re.search(r"\.(packet|probe):", without_options)
        assert not [name for name in terminals.running if "Traceback" in presenter.screen(name)]
