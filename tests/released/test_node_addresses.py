"""Nodes of 0.4.0, which stored no addresses, keep theirs at other host addresses."""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING

import pytest

from tests.released.checkout import THIS, Checkout, export
from tests.support.harness import wait_for
from tests.support.loopback import OWN_PREFIX

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

RELEASE = "fefc9292c"
NET = f"{OWN_PREFIX}.4"


def emulated_addresses(checkout: Checkout, hosts: dict[str, int]) -> dict[str, str]:
    """Run a Calico cluster until its nodes are ready, and return their addresses."""
    etcd, screen = f"http://{NET}.51:2379", checkout.room / "node.screen"
    shared = ("--network=calico", f"--etcd-endpoints={etcd}", f"--server={NET}.101")
    commands = [
        ("etcd", f"--data-dir={checkout.room}/etcd", f"--listen-client-urls={etcd}"),
        ("controlplane", *shared),
        *(("node", *shared, "--name", name, f"--underlay={NET}.{hosts[name]}") for name in hosts),
    ]
    screen.write_text("")
    with contextlib.ExitStack() as running:
        for command in commands:
            running.enter_context(checkout.running(*command))
        wait_for("all are ready", lambda: screen.read_text().count("ready: node") == len(hosts))
        status = json.loads(checkout.podwire("status", "-o", "json"))
    return {node["name"]: node["ip"] for node in status["nodes"]}


def test_calico_nodes_resume_at_each_other_s_host_addresses(tmp_path: Path) -> None:
    before = emulated_addresses(Checkout(export(RELEASE), tmp_path), {"a": 11, "b": 12})
    assert before == {"a": "172.17.4.11", "b": "172.17.4.12"}

    current = Checkout(THIS, tmp_path)
    assert emulated_addresses(current, {"a": 12, "b": 11}) == before

    current.podwire("down")
    assert not (current.home / "podwire").exists()
