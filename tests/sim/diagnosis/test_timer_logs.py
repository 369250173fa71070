"""Components log the timer that is running while a peer is silent."""

from __future__ import annotations

import asyncio
import logging
import re

import pytest

import podwire
from podwire.emulator.base.silence import MAX_NAMED, Countdown, SilenceLog
from tests.support.builders import pod

GRACE = (r"node-2 silent; node grace period expires in (\d+) s", "node NotReady: node-2")
TIMERS = {
    "calico": (r"node-2 silent; BGP hold timer expires in (\d+) s", "BGP session down: node-2"),
    "weave": (r"node-2 silent; Weave heartbeat timeout expires in (\d+) s", "connection closed"),
    "gossip": (r"node-2.*; suspicion timer expires in ([\d.]+) s", "member failed: node-2"),
    "flannel": GRACE,
}


@pytest.mark.parametrize("network", TIMERS)
def test_the_logged_timer_expires_when_announced(
    network: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[tuple[float, str, str]] = []

    def note(log: logging.Logger, level: int, text: str, *args: object, **_: object) -> None:
        lines.append((asyncio.get_running_loop().time(), log.name, text % args))

    async def main() -> None:
        async with podwire.Cluster(nodes=3, network=network, dns=False, time="virtual") as cluster:
            await cluster.apply(pod("web", "node-2"))
            await cluster.wait("pod/web")
            # The loggers of a simulation have no common parent, and are disabled.
            with monkeypatch.context() as patch:
                patch.setattr(logging.Logger, "log", note)
                patch.setattr(logging.Logger, "info", lambda log, *args: note(log, 0, *args))
                await asyncio.sleep(110 if network == "calico" else 30)
                assert not [text for _, _, text in lines if "expires in" in text]
                async with cluster.poweroff("node-2"):
                    await asyncio.sleep(250 if network == "calico" else 65)

    podwire.run(main, time="virtual")
    pattern, expiry = TIMERS[network]
    at, logger, found = next((t, n, m) for t, n, text in lines if (m := re.search(pattern, text)))
    expired_at = next(t for t, name, text in lines if expiry in text and name == logger)
    assert expired_at - at <= float(found[1]) + 1
    # Confirmations shorten a suspicion.
    assert network == "gossip" or expired_at - at >= float(found[1]) - 1
    texts = "\n".join(text for _, _, text in lines)
    assert "default/web on node-2; its toleration expires in 300 s" in texts
    assert ("node-2 silent; flannel lease expires in 86" in texts) == (network == "flannel")


def test_a_large_partition_is_summarized(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    log = SilenceLog(logging.getLogger("node-0"), "hold timer", "the session closes")
    for now in range(100):
        log.check((Countdown(f"node-{n}", n / 4, 200) for n in range(300)), now)
    assert len(caplog.messages) == MAX_NAMED + 1
