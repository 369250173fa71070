"""A start date, time-machine or freezegun sets the date in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import importlib
import sys
import time

import freezegun
import pytest
import time_machine

import podwire
from podwire import Cluster, PodwireWarning

MAY = datetime.datetime(2030, 5, 5, 12, tzinfo=datetime.UTC)
MAY_S = MAY.timestamp()
DAY_S = 86400
DEFAULT_S = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC).timestamp()


def freeze_time(date, tick):
    """freezegun would inspect all modules of the test run, which takes seconds."""
    packages = {name.partition(".")[0] + "." for name in sys.modules}
    return freezegun.freeze_time(date, tick=tick, ignore=sorted(packages - USED_PACKAGES))


USED_PACKAGES = {"tests.", "asyncio.", "concurrent.", "podwire.", "freezegun."}


def now_s() -> float:
    """Return the Unix time, on which all clocks must agree."""
    seconds = time.time()
    assert datetime.datetime.now(datetime.UTC).timestamp() == seconds == time.time_ns() // 10**9
    assert time.gmtime()[:6] == time.gmtime(seconds)[:6]
    return seconds


@pytest.fixture(autouse=True)
def _restores_the_clocks():
    before, functions = time.time(), (time.time, time.monotonic)
    yield
    assert functions == (time.time, time.monotonic)
    assert before <= time.time() < before + 3600
    assert before - 1 <= datetime.datetime.now(datetime.UTC).timestamp() < before + 3600


@pytest.mark.parametrize("library", [time_machine.travel, freeze_time])
@pytest.mark.parametrize(
    ("starts_inside", "stops_inside", "tick"),
    [(True, True, True), (True, False, False), (False, True, False), (False, False, True)],
)
def test_a_library_sets_the_date(library, starts_inside, stops_inside, tick) -> None:
    async def main() -> None:
        if starts_inside:
            stack.enter_context(library(MAY, tick=tick))
        assert now_s() == MAY_S
        await asyncio.sleep(DAY_S)
        assert now_s() == MAY_S + tick * DAY_S
        if not starts_inside:
            assert time.monotonic() == DAY_S
        if stops_inside:
            stack.close()
            assert (now_s(), time.monotonic()) == (DEFAULT_S + DAY_S, DAY_S)

    with contextlib.ExitStack() as stack:
        if not starts_inside:
            stack.enter_context(library(MAY, tick=tick))
        podwire.run(main, time="virtual")
        if not stops_inside:
            assert datetime.datetime.now(datetime.UTC).date() == MAY.date()


@pytest.mark.podwire(time="virtual", nodes=1, dns=False, start_date="2040-02-29T01:00+01:00")
async def test_the_cluster_keeps_the_start_date_during_a_travel(podwire_cluster) -> None:
    assert time.gmtime()[:4] == (2040, 2, 29, 0)
    seen = asyncio.Queue()

    async def worker() -> None:
        seen.put_nowait(await asyncio.to_thread(now_s))
        await asyncio.Future()

    with time_machine.travel(MAY, tick=False) as traveller:
        traveller.shift(60)
        async with podwire_cluster.serve(worker, name="worker"):
            assert await seen.get() == MAY_S + 60
            pod = await podwire_cluster.get("pod/worker")
    assert pod["metadata"]["creationTimestamp"].startswith("2040-02-29T00:")


async def test_a_frozen_event_loop_is_reported() -> None:
    cluster = Cluster()
    with freeze_time(MAY, tick=True):
        cluster.topology().close()
    with freeze_time(MAY, tick=False), pytest.warns(PodwireWarning, match="real_asyncio=True"):
        cluster.topology().close()


def test_a_first_import_of_time_machine_in_virtual_time_is_rejected(monkeypatch) -> None:
    monkeypatch.delitem(sys.modules, "time_machine")
    monkeypatch.delitem(sys.modules, "_time_machine")

    async def main() -> None:
        importlib.import_module("time_machine")

    with pytest.raises(ImportError, match="at the top of your file"):
        podwire.run(main, time="virtual")


@pytest.mark.parametrize("date", [MAY, "2030-05-05 12:00:00.5"])
def test_a_script_has_a_start_date(date) -> None:
    async def main() -> tuple[float, float]:
        return now_s(), time.monotonic()

    assert podwire.run(main, time="virtual", start_date=date) == (MAY_S, 0)


@pytest.mark.parametrize(
    ("kind", "date", "error"),
    [
        ("real", MAY, 'needs time="virtual"'),
        ("virtual", 2030, "expected a date"),
        ("virtual", "2030-02-30", "expected a date"),
        ("virtual", datetime.date(2100, 1, 1), "from 1971 to 2099"),
    ],
)
def test_an_invalid_start_date_is_rejected(kind, date, error) -> None:
    with pytest.raises(podwire.UsageError, match=error):
        podwire.run(asyncio.Event().wait, time=kind, start_date=date)
