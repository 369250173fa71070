"""Reports of machines stay current with changes alone, and concurrent edits of faults add up."""

from __future__ import annotations

import logging
import time
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.node_base.fault_store import change_faults
from podwire.cli.env import client_environment
from podwire.cluster.faults.stores import FileStore, MemoryStore
from podwire.cluster.multihost.core.reports import Reports, difference, merged
from podwire.cluster.multihost.sharing.exchange import Exchange
from podwire.cluster.multihost.sharing.faults import SharedFaults
from podwire.emulator.base.control_methods import SharingMethod
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.in_process import InProcess
from podwire.emulator.host.control.sharing import CHANGE_TIMEOUT_S
from podwire.emulator.host.sockets.control import Call, ControlServer
from podwire.emulator.net.faults import HANG, ProcessFault

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.multihost.core.reports import Report

LOG = logging.getLogger("test")


def report(serial: int, processes: Any, *, is_whole: bool = False, boot: str = "1") -> Report:
    return {"boot": boot, "serial": serial, "is_whole": is_whole, "processes": processes}


def first_machine(directory: Path) -> tuple[Any, SharedFaults]:
    """Return the peers and the faults of a first machine without processes."""
    peers: Any = SimpleNamespace(
        own="a", is_first=True, roster=SimpleNamespace(by_name={}), address=lambda name: name
    )
    peers.live, peers.check_responsive = [], None
    supervisor: Any = SimpleNamespace(
        plan=SimpleNamespace(directory=directory), faults=SimpleNamespace(observe=lambda _: None)
    )
    return peers, SharedFaults(supervisor, peers, LOG)


@given(
    st.lists(
        st.tuples(
            st.dictionaries(st.sampled_from("xyz"), st.integers(1, 2)),
            st.sampled_from(("wait", "deliver", "overtake")),
        ),
        min_size=1,
    )
)
def test_a_copy_converges_and_never_goes_back(steps: list[tuple[Any, str]]) -> None:
    copy, state = Reports(), cast("Any", {})
    unsent: Report | None = report(0, {}, is_whole=True)
    states = [state]
    for serial, (new, action) in enumerate(steps, 1):
        unsent, state = merged(unsent, report(serial, difference(state, new))), new
        states.append(state)
        if action == "overtake":
            copy.apply("b", report(serial, state, is_whole=True))
        elif action == "deliver":
            copy.apply("b", unsent)
            unsent = None
        if known := copy.by_machine.get("b"):
            assert known["processes"] == states[known["serial"]]
    if unsent is not None:
        copy.apply("b", unsent)
    assert copy.by_machine["b"]["processes"] == state


def test_a_restarted_machine_replaces_its_report() -> None:
    copy = Reports()
    copy.apply("b", report(9, {"x": 1}, is_whole=True))
    changes: Any = copy.apply("b", report(1, {"y": 1}, is_whole=True, boot="2"))
    assert changes == {"x": None, "y": 1}
    assert not copy.apply("b", report(10, {"x": 2}))


async def test_one_change_among_10000_nodes_is_sent_alone(tmp_path: Path) -> None:
    exchange = Exchange(*first_machine(tmp_path), dict, lambda *_: None)
    for machine in range(100):
        nodes = {f"node-{machine}-{number}": {"ready": True} for number in range(100)}
        exchange.receive(f"m{machine}", report(1, nodes, is_whole=True))
    updates = exchange.serve(Call(SharingMethod.SHARE, {"machine": "m0"}))
    first = await anext(updates)
    assert sum(len(each["processes"]) for each in first["reports"].values()) == 9900
    assert first["faults"] == {"revision": 0, "faults": []}
    exchange.receive("m7", report(2, {"node-7-3": {"ready": False}}))
    update = await anext(updates)
    await updates.aclose()
    assert update["reports"]["m7"]["processes"] == {"node-7-3": {"ready": False}}
    assert len(msgpack.packb(update)) < 200


async def test_an_edit_of_an_outdated_copy_loses_no_fault(tmp_path: Path) -> None:
    async def clock(call: Call) -> float:
        return time.monotonic()

    _, faults = first_machine(tmp_path)
    handlers = {**faults.handlers, SharingMethod.CLOCK: clock}
    transport, server = InProcess(), ControlServer(handlers, LOG)
    await server.listen("a", transport)
    outdated = MemoryStore(transport)
    outdated.relay = "a"
    one, two = (ProcessFault(HANG, node, "kubelet") for node in ("node-0", "node-1"))
    await change_faults(outdated, lambda old: (*old, one))
    await change_faults(outdated, lambda old: (*old, two))
    await server.close()
    assert FileStore(tmp_path).read()[1] == (one, two)
    assert first_machine(tmp_path)[1].stored == faults.stored
    assert faults.stored["revision"] == 2


async def test_an_edit_after_its_deadline_is_discarded(tmp_path: Path) -> None:
    async def clock_before_a_suspension(call: Call) -> float:
        return time.monotonic() - CHANGE_TIMEOUT_S

    _, faults = first_machine(tmp_path)
    handlers = {**faults.handlers, SharingMethod.CLOCK: clock_before_a_suspension}
    transport, server = InProcess(), ControlServer(handlers, LOG)
    await server.listen("a", transport)
    store = MemoryStore(transport)
    store.relay = "a"
    with pytest.raises(PodwireError, match="too late; nothing was changed"):
        await change_faults(store, lambda _: (ProcessFault(HANG, "node-0", "kubelet"),))
    await server.close()
    assert faults.stored == {"revision": 0, "faults": []}


def test_the_no_proxy_list_of_10000_nodes_fits_into_a_variable() -> None:
    nodes = [{"underlay": f"127.200.{n // 254}.{n % 254}", "remote_pid": 1} for n in range(10_000)]
    status: Any = {
        "name": "lab",
        "directory": "",
        "kubeconfig": "",
        "etcd": {"endpoints": []},
        "controlplane": {"server": "https://127.200.0.101:6443"},
        "nodes": [*nodes, {"underlay": "127.200.50.1"}],
    }
    listed = client_environment(status, {})["no_proxy"]
    assert listed == "127.200.0.101,127.200.0.0/16,127.200.50.1"
