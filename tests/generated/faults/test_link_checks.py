"""Each check of the link faults fails if a fault does something other than its promise."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Final

import pytest

import podwire
from tests.generated.faults.link_measurement import Measurement
from tests.generated.faults.link_rows import LINK_ROWS
from tests.generated.faults.link_scene import link_scene
from tests.generated.faults.promises import Bounds, Effect, Promise, Wire, is_plausible
from tests.generated.faults.rows import Case, Setup
from tests.generated.faults.traffic import Ledger, Leg

if TYPE_CHECKING:
    from tests.generated.faults.link_scene import LinkScene

SETUP: Final = Setup("flannel", "ipv4", "virtual")
VALUES: Final = SETUP._asdict() | {
    "sides": "pods",
    "direction": "requests",
    "via": "address",
    "protocol": "udp",
    "packets": "small",
    "flow": "old",
}
NOTHING: Final = {"loss": 100, "port": 1}
RATE: Final = 500_000
# The protocol, the injected settings, the promised ones, and a part of the expected problem.
PLANTED: Final[tuple[tuple[str, dict[str, Any], dict[str, Any], str], ...]] = (
    ("udp", NOTHING, {"loss": 30}, "arrived 0 times"),
    ("udp", {"loss": 60}, {"loss": 30}, "arrived 0 times"),
    ("udp", {"loss": 95}, {"loss": 100}, "arrived 1 times"),
    ("udp", NOTHING, {"corrupt": 30}, "arrived 0 times"),
    ("udp", NOTHING, {"duplicate": 60}, "arrived 2 times"),
    ("udp", {"mtu": 228}, {"mtu": 227}, "arrived 1 times"),
    ("udp", {"delay": 0.035}, {"delay": 0.04}, "at least"),
    ("udp", {"delay": 0.045}, {"delay": 0.04}, "at most"),
    ("udp", {"delay": 0.04, "one_way": False}, {"delay": 0.04}, "responses during"),
    ("udp", {"delay": 0.04, "jitter": 0.001}, {"delay": 0.04}, "overtook each other"),
    ("udp", {"delay": 0.04}, {"delay": 0.04, "reorder": 60}, "no message overtook"),
    ("udp", {"delay": 0.04, "reorder": 20}, {"delay": 0.04, "reorder": 60}, "took less than"),
    ("udp", {"delay": 0.04, "jitter": 0.01}, {"delay": 0.04, "jitter": 0.02}, "took less than"),
    ("udp", {"rate": RATE * 1.05}, {"rate": RATE}, "at least"),
    ("udp", {"rate": RATE * 0.95}, {"rate": RATE}, "at most"),
    ("udp", {"delay": 0.04}, {"delay": 0.04, "queue_packets": 25}, "fitted into the queue"),
    ("udp", {"delay": 0.04, "far": "node-1"}, {"delay": 0.04}, "bystanders"),
    ("ping", NOTHING, {"loss": 30}, "arrived 0 times"),
    ("ping", {"delay": 0.02}, {"delay": 0.04}, "at least"),
    ("tcp", NOTHING, {"loss": 100}, "passed the fault"),
    ("tcp", NOTHING, {"loss": 30}, "no message waited"),
    ("tcp", {"delay": 0.02}, {"delay": 0.04}, "at least"),
    ("tcp", {"delay": 0.06}, {"delay": 0.04}, "at most"),
)


async def problems_of(
    scene: LinkScene, injected: dict[str, Any], promised: dict[str, Any], **values: str
) -> str:
    options = {"far": "server", "one_way": True, "may_miss": True, **injected}
    fault = scene.cluster.impair("client", **options)
    run = Measurement(scene, Case(LINK_ROWS[0], VALUES | values))
    return "\n".join(await run.run([(fault, Effect(**promised))]))


@pytest.mark.slow
def test_planted_defects_are_found() -> None:
    async def scenario() -> None:
        async with link_scene(SETUP) as scene:
            for protocol, injected, promised, expected in PLANTED:
                found = await problems_of(scene, injected, promised, protocol=protocol)
                assert expected in found, (protocol, injected, promised)
            for promised, expected in (({"loss": 100}, "handshake"), ({"delay": 1}, "connected")):
                found = await problems_of(scene, NOTHING, promised, protocol="tcp", flow="new")
                assert expected in found

            @contextlib.asynccontextmanager
            async def never_healed() -> Any:
                await stack.enter_async_context(scene.cluster.impair("client", delay=0.04))
                yield

            async with contextlib.AsyncExitStack() as stack:
                run = Measurement(scene, Case(LINK_ROWS[0], VALUES))
                assert "after the fault" in str(await run.run([(never_healed(), Effect())]))

    podwire.run(scenario, time="virtual")


async def test_a_changed_message_is_an_error() -> None:
    ledger, leg = Ledger(), Leg()
    message = ledger.create(100, leg)
    for changed in (message[:-1], message * 2, message[:-1] + b"x", b""):
        ledger.receive(changed)
    assert (len(ledger.errors), leg.arrivals) == (4, [])


def test_a_stream_must_arrive_completely() -> None:
    promise = Promise([], Wire(1, Bounds(100, 100), Bounds(100, 100), 0), is_virtual=True)
    [problem] = promise.broken_by_stream(Leg({1: 0, 2: 0}, [(1, 0)]), healed_at=1)
    assert problem.startswith("1 of 2 messages arrived")


def test_counts_within_about_six_standard_deviations_are_plausible() -> None:
    plausible = [count for count in range(101) if is_plausible(count, 100, Bounds(0.5, 0.5))]
    assert plausible == [*range(23, 78)]
