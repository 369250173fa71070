"""The scenario of podwire demo prints only what the daemons report."""

from __future__ import annotations

import asyncio
import contextlib
import time
from types import SimpleNamespace

import pytest

from podwire.agents import networks
from podwire.cli.lifecycle import demo_scenario
from podwire.cli.lifecycle.demo import Demo, DemoError


def belief(node, state, t=1.0):
    text = f"{node} believes {state}"
    return {"t": t, "kind": "belief", "node": node, "peer": "z", "state": state, "text": text}


@pytest.fixture
def play(monkeypatch, tmp_path, capsys):
    """Run one step on lines of events whose times are relative to its start; return its output."""

    async def run(expect, *lines, show=()):
        async def frames(query):
            yield {"now": 1, "events": [{"t": 0, "kind": "links"}]}
            start = time.time()
            for now, events in lines:
                yield {"now": start + now, "events": [e | {"t": start + e["t"]} for e in events]}
            await asyncio.Event().wait()

        source = SimpleNamespace(frames=frames, aclose=lambda: asyncio.sleep(0))
        server = contextlib.nullcontext(SimpleNamespace(url=""))
        monkeypatch.setattr(demo_scenario, "MapSource", lambda _: source)
        monkeypatch.setattr(demo_scenario, "serving", lambda *_: server)
        monkeypatch.setattr(demo_scenario, "PAUSE_S", 0)
        monkeypatch.setattr(demo_scenario, "CONVERGENCE_S", 0.1)
        demo = Demo("mine", networks.find("gossip"), tmp_path, keep=False)
        step = {"text": "Step", "run": [], "expect": expect, "show": show}
        await demo_scenario._run_steps(demo, [step])
        return [line.partition(" s  ")[2] for line in capsys.readouterr().out.splitlines()[4:]]

    return run


async def test_a_late_cause_is_printed_before_its_effect(play):
    expect = [{"match": {"state": "failed"}}, {"match": {"state": "suspect"}}]
    lines = (1.3, [belief("a", "failed", 1.2)]), (1.5, [belief("b", "suspect")]), (2, [])
    assert await play(expect, *lines) == ["b believes suspect", "a believes failed"]


@pytest.mark.parametrize(
    "between",
    [
        [belief("a", "suspect")],
        [{"t": 1.0, "kind": "status", "node": "a", "state": "down"}],
    ],
)
async def test_a_count_covers_only_the_current_beliefs_of_running_nodes(play, between):
    expect = {"match": {"state": "alive"}, "count": 2, "say": "both"}
    first, last = belief("a", "alive"), belief("b", "alive")
    assert await play([expect], (2, [first, last])) == ["both"]
    with pytest.raises(DemoError, match=r"step 1: no daemon reported .*alive"):
        await play([expect], (2, [first, *between, last]))


async def test_an_optional_event_is_printed_but_not_awaited(play):
    expect, show = [{"match": {"state": "failed"}}], [{"match": {"state": "suspect"}}]
    suspect, failed = belief("a", "suspect"), belief("a", "failed", 1.2)
    assert await play(expect, (2, [suspect, failed]), show=show) == [
        "a believes suspect",
        "a believes failed",
    ]
    assert await play(expect, (2, [failed]), show=show) == ["a believes failed"]


async def test_an_event_from_before_the_step_is_no_evidence(play):
    with pytest.raises(DemoError, match="no daemon reported"):
        await play([{"match": {"state": "alive"}}], (2, [belief("a", "alive", -5)]))
