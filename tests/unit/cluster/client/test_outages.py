"""The outage and the remedy of a separately started component."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Any

import pytest

from podwire.cluster.client.outages import (
    FROZEN_AFTER_S,
    RESTART_WITHIN_S,
    ended,
    lost_address,
    outage_of,
    refusing_etcd,
)
from podwire.cluster.state.start_records import (
    Container,
    Observation,
    StartRecord,
    Terminal,
)
from podwire.emulator.host.control.supervisor_messages import describe_outage

if TYPE_CHECKING:
    from podwire.cluster.state.start_records import Phase

TERMINAL = Terminal(["/bin/podwire", "node"], "/lab", {"PODWIRE_HOME": "/state"})
SERVICE = Container("docker", "ab12", "p-kube-1-1", "p_net", "10.0.0.5", "p", "kube-1")
REPLICA = SERVICE._replace(name="p-node-2", service="node")


@pytest.mark.parametrize(
    ("phase", "is_alive", "age_s", "is_suspended", "state"),
    [
        ("running", True, FROZEN_AFTER_S, None, None),
        ("running", True, FROZEN_AFTER_S + 0.1, None, "frozen"),
        ("running", True, 0, True, "frozen"),
        # The kernel shows that it is only slow.
        ("running", True, 60, False, None),
        ("running", False, 0, None, "killed"),
        ("stopped", False, 60, None, "stopped"),
        ("failed", False, 0, None, "failed"),
        ("restarting", False, 5, None, None),
        ("restarting", False, RESTART_WITHIN_S, None, "killed"),
    ],
)
def test_the_state_follows_from_the_lock_and_the_heartbeat(
    phase: Phase, is_alive: bool, age_s: float, is_suspended: bool | None, state: str | None
) -> None:
    seen = Observation(StartRecord(TERMINAL, 7, phase=phase), is_alive, age_s, is_suspended)
    outage = outage_of("kube-1", seen)
    assert (outage and outage["state"]) == state


@pytest.mark.parametrize(
    ("launch", "start", "resume"),
    [
        (TERMINAL, "cd /lab && env PODWIRE_HOME=/state /bin/podwire node", "kill -CONT 7"),
        (TERMINAL._replace(command=[]), "", "kill -CONT 7"),
        (SERVICE, "docker start p-kube-1-1", "docker unpause p-kube-1-1"),
        (REPLICA, "docker start p-node-2", "docker unpause p-node-2"),
        (Container("podman", "ab12"), "podman start ab12", "podman unpause ab12"),
        (Container("docker", ""), "", ""),
    ],
)
def test_commands_fit_the_start(launch: Terminal | Container, start: str, resume: str) -> None:
    for is_alive, command in ((False, start), (True, resume)):
        outage = outage_of("kube-1", Observation(StartRecord(launch, 7), is_alive, 60))
        assert outage is not None
        assert outage["command"] == command


def test_the_users_text_is_quoted() -> None:
    text = "it's $(here); now"
    outage = ended("a", "killed", Terminal(["podwire", text], text, {"V": text}))
    assert shlex.split(outage["command"]) == ["cd", text, "&&", "env", f"V={text}", "podwire", text]


def test_only_a_dedicated_service_can_be_recreated() -> None:
    recreate = ended("kube-1", "stopped", SERVICE)["recreate"]
    assert recreate == "docker compose -p p up -d --no-deps kube-1"
    assert "recreate" not in ended("node-2", "stopped", REPLICA)


def test_podman_gets_its_own_compose_program() -> None:
    outage = ended("kube-1", "stopped", SERVICE._replace(engine="podman"))
    assert outage["recreate"] == "podman-compose -p p up -d --no-deps kube-1"


@pytest.mark.parametrize(
    ("state", "command"),
    [("stopped", "kubectl delete node node-2"), ("killed", "docker start p-node-2")],
)
def test_only_a_replica_that_has_stopped_was_scaled_away(state: Any, command: str) -> None:
    outage = ended("node-2", state, REPLICA)
    outage["node_name"] = "node-2"
    assert describe_outage("node-2", outage).endswith(f": {command}")


def test_the_advice_names_what_the_command_needs() -> None:
    assert ended("a", "killed", TERMINAL)["advice"] == "Start a again in a terminal"
    assert (
        "in SECRET" in ended("a", "killed", TERMINAL._replace(password_variable="SECRET"))["advice"]
    )
    assert "correcting the error" in ended("a", "failed", TERMINAL)["advice"]
    assert "'docker logs p-node-2'" in ended("a", "failed", REPLICA)["advice"]


def test_without_a_record_the_advice_is_general() -> None:
    assert describe_outage("a", ended("a", "killed", None)) == (
        "a was killed. Start a again the way it was started before"
    )
    assert describe_outage("etcd", refusing_etcd(["http://h:1"])) == (
        "etcd is not running at http://h:1. Start etcd there, or correct --etcd-endpoints"
    )


@pytest.mark.parametrize(
    ("launch", "fields", "command"),
    [
        (
            SERVICE,
            {"address": "10.0.0.5"},
            "docker network connect --alias kube-1 --ip 10.0.0.5 p_net p-kube-1-1",
        ),
        (SERVICE, {}, "docker network connect --alias kube-1 p_net p-kube-1-1"),
        (REPLICA, {}, "docker network connect --alias node p_net p-node-2"),
        (REPLICA, {"address_state": "moved"}, None),
        (
            Container("docker", "ab12", "db", "net"),
            {"address_state": "moved", "is_address_fixed": True},
            "docker network disconnect net db && docker network connect --ip 10.0.0.9 net db",
        ),
        (Container("podman", "ab12"), {}, ""),
        (TERMINAL, {}, ""),
    ],
)
def test_a_container_is_reconnected_with_the_address_that_it_needs(
    launch: Terminal | Container, fields: dict[str, Any], command: str | None
) -> None:
    record = StartRecord(launch, 7, address="10.0.0.9", address_state="lost")._replace(**fields)
    outage = lost_address("kube-1", record)
    assert (outage and outage["command"]) == command
    assert outage_of("kube-1", Observation(record, is_alive=True, heartbeat_age_s=0)) == outage
