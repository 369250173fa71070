"""The behavior of a replay file's run reaches the network stack of every virtual machine."""

from __future__ import annotations

import pytest

from podwire import Cluster
from podwire.emulator.base.behavior import CURRENT, behavior_of_format
from podwire.emulator.net.stack.kernel import Kernel
from podwire.testing.simulation.simulation import Simulation


@pytest.mark.parametrize("behavior", [CURRENT, behavior_of_format(7)])
def test_every_kernel_has_the_behavior_of_the_run(monkeypatch, behavior) -> None:
    kernels: list[Kernel] = []
    initialize = Kernel.__init__

    def record(kernel: Kernel, *args, **options) -> None:
        initialize(kernel, *args, **options)
        kernels.append(kernel)

    async def main() -> None:
        async with Cluster(nodes=2, time="virtual"):
            pass

    monkeypatch.setattr(Kernel, "__init__", record)
    with Simulation(0, behavior=behavior) as simulation:
        simulation.run(main())
    assert {kernel.behavior for kernel in kernels} == {behavior}
