"""The Guestbook's tutorial of 2017, typed line by line into terminals of its machines.

``tutorials/guestbook.txt`` has its commands with what they printed.  Times, counters and random
names are masked on both sides.  The other differences are in docs/tutorial-reference.md.
"""

from __future__ import annotations

import contextlib
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest
import yaml

from podwire.agents.node.laptop import GUESTBOOK
from tests.support.harness import Podwire, wait_for
from tests.support.typed_terminal import TypedTerminal

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

TUTORIAL: Final = Path(__file__).parent / "tutorials" / "guestbook.txt"
PROMPTS: Final = {"w1": "core@w1 ~ $ ", "c1": "core@c1 ~ $ "}
# The addresses that the tutorial's Services have drawn, and its frontend's pod.
CLUSTER_IPS: Final = {
    "frontend": "10.3.0.252",
    "redis-master": "10.3.0.103",
    "redis-slave": "10.3.0.241",
}
LAST_BEFORE: Final = "10.2.59.12"
LAST_RESERVED: Final = "var/lib/cni/networks/podnet/last_reserved_ip.0"
# Values that are random or measured in each run.  Spaces after a name pad its column.
DRAWN: Final = (
    (r"(frontend|redis-master|redis-slave)-\d+-[a-z0-9]{5} *", r"\1-HASH-POD "),
    (r"(pod-template-hash=|ReplicaSet/frontend-)\d+", r"\1HASH"),
    (r"^NAME +", "NAME "),
    (r" \d+[smhd]$", " AGE"),
    (r"\w{3}, \d\d \w{3} \d{4} [\d:]{8} [+-]\d{4}", "DATE"),
    (r"\b[0-9a-f]{64}\b", "DIGEST"),
    (r"default-token-[a-z0-9]{5}", "default-token-DRAWN"),
    (r"^--[\d-]+ [\d:]+--", "--DATE--"),
    (r"^[0-9a-f]{12}\b", "ID"),
    (r"php-redis\.[0-9a-f]{5,8}_(.*)_default_[0-9a-f-]{23}-(.{12})_.{8}", r"php-redis \1 \2"),
    (r"(\d+ (second|minute|hour)s|About an? \w+|Less than a second)", "TIME"),
    (r"@if\d+", "@ifN"),
    (r"\d+ packets transmitted", "N packets transmitted"),
    (r"time[= ][\d.]+ ?ms", "TIME"),
    (r"(packets) \d+  (bytes) \d+ \(.*\)", r"\1 N  \2 N"),
    (r"veth[0-9a-f]{8}", "vethDRAWN"),
    (r"8000\.0242[0-9a-f]{8}", "8000.0242DRAWN"),
    (r" +$", ""),
)


def same(text: str) -> list[str]:
    """The lines without what is drawn or measured."""
    for pattern, instead in DRAWN:
        text = re.sub(pattern, instead, text, flags=re.MULTILINE)
    return text.strip("\n").splitlines()


def steps() -> Iterator[tuple[str, str, str]]:
    """Machine, command and output of each step."""
    text = TUTORIAL.read_text()
    heads = [*re.finditer(r"^(laptop|c1|w1)\$ (.*)\n", text, re.MULTILINE)]
    ends = [head.start() for head in heads[1:]] + [len(text)]
    for head, end in zip(heads, ends, strict=True):
        yield head[1], head[2], text[head.end() : end]


def without_ipv6(printed: str) -> str:
    """In an IPv4 cluster, only lo has an IPv6 address."""
    return re.sub(r" +inet6 (?!::1).*\n(       valid_lft .*\n)?", "", printed)


def guestbook() -> tuple[str, str]:
    """The manifest of that time, with the tutorial's addresses; its last object is the frontend."""
    found: list[dict[str, Any]] = [*yaml.safe_load_all(GUESTBOOK.read_text())]
    for each in found:
        if each["kind"] == "Service":
            each["spec"]["clusterIP"] = CLUSTER_IPS[each["metadata"]["name"]]
    return yaml.safe_dump_all(found[:-1]), yaml.safe_dump(found[-1])


@pytest.fixture(scope="module")
def coreos(home: Path) -> Iterator[Podwire]:
    """The tutorial's cluster, with the Guestbook."""
    podwire = Podwire(home, "coreos")
    podwire.dns = True
    podwire.podwire("up", "--preset", "coreos", "--detach")
    podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
    try:
        with log_in(podwire, "laptop") as laptop:
            prepare(podwire, laptop)
        yield podwire
    finally:
        podwire.podwire("down")


def log_in(podwire: Podwire, machine: str) -> TypedTerminal:
    """Open a terminal on a machine; the Vagrant machines are reached through the laptop."""
    terminal = TypedTerminal(["podwire", "shell", "--name", podwire.name, "laptop"], podwire.env)
    if machine != "laptop":
        assert terminal.type(f"vagrant ssh {machine}") == ""
    return terminal


def all_run(podwire: Podwire, count: int) -> bool:
    pods = podwire.get("pods")["items"]
    return sum(pod["status"].get("phase") == "Running" for pod in pods) == count


def events_of(podwire: Podwire, name: str) -> set[str]:
    """The reasons of the events of pods whose names begin so."""
    found = podwire.get("events")["items"]
    return {each["reason"] for each in found if each["involvedObject"]["name"].startswith(name)}


def prepare(coreos: Podwire, laptop: TypedTerminal) -> None:
    """Create the Guestbook, and bring the cluster where the tutorial's was: it had run for a day.

    Two more pods were there, other addresses were used up, and the events had expired.
    """
    backend, frontend = guestbook()
    home = coreos.home / coreos.name / "nodes" / "laptop" / "root"
    (home / "backend.yaml").write_text(backend)
    (home / "frontend.yaml").write_text(frontend)
    wait_for("DNS runs", lambda: "2/2" in coreos.kubectl("get", "deploy", "-A").out)
    for name in ("heapster", "kubernetes-dashboard"):
        coreos.kubectl("run", name, "--image=nginx", "-n", "kube-system")
    assert laptop.type("./kubectl create -f backend.yaml").splitlines() == [
        'service "redis-master" created',
        'deployment "redis-master" created',
        'service "redis-slave" created',
        'deployment "redis-slave" created',
        'service "frontend" created',
    ]
    wait_for("the backend runs", lambda: all_run(coreos, 3))
    reserved = coreos.home / coreos.name / "nodes" / "w1" / LAST_RESERVED
    reserved.write_text(LAST_BEFORE)
    assert laptop.type("./kubectl create -f frontend.yaml") == 'deployment "frontend" created\n'
    wait_for("the frontend runs", lambda: all_run(coreos, 4))
    # The scheduler and the kubelet each send their events a moment later, and these last.
    last = {"Scheduled", "Started"}
    wait_for("its events are there", lambda: last <= events_of(coreos, "frontend"))
    coreos.kubectl("delete", "events", "--all")


def answer(terminal: TypedTerminal, command: str) -> str:
    """Return a command's output; ping is interrupted as in the tutorial."""
    if not command.startswith("ping"):
        return terminal.type(command)
    if "10.2." in command:
        # More replies can arrive before Ctrl-C does.
        return "\n".join(terminal.type_until(command, r"ttl=.*\n").splitlines()[:2])
    return terminal.type_until(command, r"bytes of data\.\n")


def test_every_command_prints_what_the_tutorial_shows(coreos: Podwire) -> None:
    pod = coreos.get("pods", "-l", "tier=frontend")["items"][0]
    container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("docker://")
    drawn = {"frontend-456680569-fsgp5": pod["metadata"]["name"], "dcd179bdc1b7": container[:12]}
    with contextlib.ExitStack() as stack:
        machines = {
            name: stack.enter_context(log_in(coreos, name)) for name in ("laptop", "c1", "w1")
        }
        assert {name: machines[name].prompt for name in PROMPTS} == PROMPTS
        for machine, command, wanted in steps():
            for known, ours in drawn.items():
                command = command.replace(known, ours)
            shown = answer(machines[machine], command)
            if command.startswith("docker ps"):
                # Its author shows only this row, in columns as wide as those of others.
                rows = [each for each in shown.splitlines() if re.search("^CONTAINER|php-", each)]
                shown, wanted = (re.sub(" {2,}", "  ", each) for each in ("\n".join(rows), wanted))
            elif command.startswith("wget"):
                # The rest is left out there.
                shown = "\n".join(shown.splitlines()[:3])
            assert same(shown) == same(without_ipv6(wanted)), f"{machine}$ {command}"


def test_etcd_s_machine_has_its_client(coreos: Podwire) -> None:
    with log_in(coreos, "e1") as terminal:
        assert terminal.prompt == "core@e1 ~ $ "
        assert terminal.type("etcdctl cluster-health").endswith("\ncluster is healthy\n")
        assert "10.2.59.0-24\n" in terminal.type("etcdctl ls /coreos.com/network/subnets")
        assert '"Network":"10.2.0.0/16"' in terminal.type("etcdctl get /coreos.com/network/config")
        assert "Key not found (/nope)" in terminal.type("etcdctl get /nope")
