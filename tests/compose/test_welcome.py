"""A new user sees a lease, a packet, a BGP UPDATE and a detour with only what ``up`` prints."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING

import pytest

from tests.compose.project import BUILD_TIMEOUT_S, Project, wait_until
from tests.support.welcome import suggested_commands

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
        typed = f"printf 'ip route; cat /run/flannel/subnet.env; exit\\n' | script -qec {shlex.quote(shell)} /dev/null"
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
