"""A client learns of nodes that joined while it was starting."""

from __future__ import annotations

import logging
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast

from podwire.cluster.multihost.core.admission import Admission
from podwire.cluster.multihost.introductions import Introductions
from podwire.cluster.spec.request import Request
from podwire.cluster.spec.roster import Member
from podwire.cluster.state.roster_file import plan_of, with_roster
from podwire.cluster.supervisor.component_state import ComponentState
from podwire.emulator.host.sockets.control import Call, ControlServer

if TYPE_CHECKING:
    from pathlib import Path

    import pytest


async def test_a_client_is_informed_once_it_responds(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    directory: Path = tmp_path_factory.mktemp("c")
    request = Request(nodes=0, clients=1, network="gossip", machine="a", listen="192.0.2.1:6444")
    admission = Admission(request.spec(), 77)
    roster = admission.found(Member("a", (), "", "", "1"))
    plan = plan_of(request, request.spec(), directory, 77, directory, roster)
    components = {"client-0": ComponentState("client-0", pid=7, ready=True)}
    supervisor = SimpleNamespace(plan=plan, components=components, laptop=None)
    introductions = Introductions(cast("Any", supervisor))
    supervisor.plan = with_roster(plan, admission.admit(roster, Member("b", (), "", "", "1"), 2))
    await introductions.send()  # it does not listen yet
    received = []

    async def know_nodes(call: Call) -> None:
        received.append([node[0] for node in call.params["nodes"]])

    server = ControlServer({"know_nodes": know_nodes}, logging.getLogger("test"))
    await server.listen(str(plan.socket("client-0")))
    await introductions.send()
    await introductions.send()
    await server.close()
    assert received == [["node-0", "node-1"]]
