"""The suite's plugin that fails tests whose components log a traceback."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from tests.support.inner_pytest import run_plain_pytest

if TYPE_CHECKING:
    from pathlib import Path

TESTS = """
    import asyncio, logging, os, pytest
    from podwire.emulator.base.text.printable import printable
    from podwire.emulator.base.traceback_log import record_denial
    from podwire.cluster.supervisor.process import run_component
    from podwire.emulator.net.sim.world import simulate

    async def log_bug(world):
        world.trace.is_kept = False
        world.env("node-0").log.error("cannot sync", exc_info=KeyError("bug"))

    def test_virtual():
        simulate(log_bug)

    def test_callback():
        async def main(world):
            world.loop.call_soon(printable, None)
            await asyncio.sleep(1)
        simulate(main)

    def test_process():
        async def crash(env):
            raise KeyError("bug")
        if not (pid := os.fork()):
            os._exit(run_component(crash, name="etcd", on_ready=print, on_failed=print))
        os.waitpid(pid, 0)

    @pytest.mark.expected_traceback("KeyError: 'bug'")
    def test_expected():
        simulate(log_bug)

    @pytest.mark.expected_traceback("ValueError")
    def test_another():
        simulate(log_bug)

    def test_denial():
        record_denial("kube-proxy cannot list services")

    @pytest.mark.expected_denial("kube-proxy")
    def test_expected_denial():
        record_denial("kube-proxy cannot list services")

    def test_application():
        try:
            printable(None)
        except Exception:
            logging.exception("retrying")
"""


def test_only_unexpected_tracebacks_of_components_fail_a_test(tmp_path: Path) -> None:
    _, out = run_plain_pytest(tmp_path, {"test_it.py": TESTS}, "-p", "tests.support.tracebacks")
    failed = re.findall(r"^FAILED test_it.py::test_(\w+)", out, re.MULTILINE)
    assert failed == ["virtual", "callback", "process", "another", "denial"], out
    assert out.count("If the test provokes it") >= len(failed)
    assert "3 passed" in out
    assert "etcd: crashed\nTraceback" in out
