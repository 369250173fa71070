"""A new user sees a lease, a packet, a BGP UPDATE and a detour with only what ``up`` prints."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING

import pytest

from tests.compose.project import BUILD_TIMEOUT_S, Project, copy_tree, wait_until
from tests.support.documented_commands import read_section
from tests.support.welcome import MANIFESTS, suggested_commands

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(2 * BUILD_TIMEOUT_S)]


def test_the_printed_commands_lead_from_flannel_to_a_detour(clone: Path, image: str) -> None:
    """test_compose.py pastes the first three commands, of which one builds the tests' image."""
    settings = {"PODWIRE_IMAGE": image, "PODWIRE_SUBNET": "10.17", "PODWIRE_HOST": "127.0.0.17"}
    project = Project(clone, "welcome", **settings)

    def paste(command: str, *, check: bool = True) -> str:
        script = f"unset COMPOSE_PROJECT_NAME {' '.join(settings)}; {command}"
        return project.run("bash", "-c", script, check=check).out

    with project.cleaned_up():
        project.compose("up", "-d", "--wait")
        tour = project.welcome()
        (lease,) = re.findall(r"kube-1 +udp 10\.17\.95\.205:8472, \S+ +(\S+/24)", tour)
        assert f"{lease} via " in tour
        assert "VXLAN  VNI 1" in tour
        leases, shell, calico, updates, gossip, cut, trace, heal = suggested_commands(tour)[3:]
        assert lease.replace("/", "-") in paste(leases)

        # The shell needs a terminal, which "script" provides.
        line = "ip route; cat /run/flannel/subnet.env; exit"
        typed = f"echo '{line}' | script -qec {shlex.quote(shell)} /dev/null"
        on_node = paste(typed)
        assert f"{lease} via " in on_node
        assert "FLANNEL_SUBNET=" in on_node

        paste(calico)
        wait_until("an UPDATE is logged", lambda: "UPDATE from" in paste(updates, check=False))
        assert "has learned this route by BGP" in project.welcome()

        paste(gossip)
        assert "has learned this route by gossip" in project.welcome()
        paste(cut)
        wait_until("the third node relays", lambda: "node-1" in paste(trace, check=False))
        print(tour, paste(trace))
        paste(heal)
        wait_until("the detour ends", lambda: "node-1" not in paste(trace, check=False))


@pytest.mark.thorough(repeats="test_the_printed_commands_lead_from_flannel_to_a_detour")
def test_the_reference_installs_flannel_and_replaces_it(tmp_path: Path, image: str) -> None:
    """The engine may have no route to upstream's manifests, so small files stand in."""
    copy_tree(tmp_path)
    file = tmp_path / "examples/compose-cluster.yaml"
    file.write_text(re.sub(r"(?m)^network: .*", "installNetwork: false", file.read_text()))
    (tmp_path / "examples/$FLANNEL").write_text(MANIFESTS["kube-flannel.yml"])
    (tmp_path / "examples/$CALICO").write_text(MANIFESTS["calico.yaml"])
    settings = {"PODWIRE_IMAGE": image, "PODWIRE_SUBNET": "10.18", "PODWIRE_HOST": "127.0.0.18"}
    project = Project(tmp_path, "bare", **settings)
    (step,) = read_section("compose-reference", "Installing the network yourself").steps
    *_, install, wait, remove, install_other = map(shlex.split, step.commands)

    def with_file(command: list[str]) -> None:
        *words, name = command
        project.run("sh", "-c", '"$@" - < "$0"', f"examples/{name}", *words)

    def wait_for_tour(text: str) -> None:
        wait_until(f"{text!r} is printed", lambda: text in project.compose("logs", "welcome").out)

    with project.cleaned_up():
        project.compose("up", "-d", "--wait")
        wait_for_tour("Install flannel")
        with_file(install)
        project.run(*wait)
        wait_for_tour("VXLAN  VNI 1")
        with_file(remove)
        with_file(install_other)
        wait_for_tour("has learned this route by BGP")
