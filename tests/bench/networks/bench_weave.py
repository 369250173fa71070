"""What a mesh costs: ``python -m tests.bench.networks.bench_weave [PEERS …]``, in virtual time.

200 peers take five minutes and 7 GB, as one process has the state of all.
"""

from __future__ import annotations

import sys
import time

from tests.support.networks.weave_peers import MeshWorld


def measure(count: int) -> None:
    """Let peers join, idle, and lose a connection."""
    world = MeshWorld(count)
    began = time.process_time()
    for machine in world.machines:
        # 50 a second, each with three of those before it; it finds the others by itself.
        world.join(machine, *world.machines[: machine.number][:3])
        world.run(0.02)
    world.run(3.0)
    assert world.is_complete()
    joining = (time.process_time() - began) / count

    octets, began = [machine.octets for machine in world.machines], time.process_time()
    world.run(60.0)
    idle = (time.process_time() - began) / count / 60.0
    sent = [new.octets - old for new, old in zip(world.machines, octets, strict=True)]

    one, other = world.machines[count // 2], world.machines[0]
    one.mesh.connections[other.name].failed("cut", now=world.now)
    world.settle(one)
    version = one.mesh.topology.own.version
    took = world.until(
        lambda: all(m.mesh.topology.records[one.name].version >= version for m in world.machines)
    )
    print(
        f"{count} peers: {joining:.2f} s of processor time for each to join; idle "
        f"{sum(sent) / count / 60.0:,.0f} B/s and {100 * idle:.1f} % of a processor a peer; "
        f"a lost connection is known to all after {took:.2f} s"
    )


def main() -> None:
    """Measure meshes of the given sizes."""
    for count in [int(word) for word in sys.argv[1:] if word.isdigit()] or [10, 50]:
        measure(count)


if __name__ == "__main__":
    main()
