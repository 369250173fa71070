"""Removes the machines whose pods the release has scaled away.

Arguments: the first machine's address, the cluster's name, the release's name, and its number of
machines.
"""

import json
import re
import subprocess
import sys
import time

# A pod ends within its grace period of 30 s, once its controller has noticed the change.
WAIT_S = 240

address, cluster, release, count = sys.argv[1:]
own_name = f"{release}-shrink"
named = f"--name={cluster}"


def podwire(*argv: str) -> None:
    subprocess.run(["podwire", *argv], check=True)


def surplus() -> dict[str, bool]:
    """Whether each machine that was scaled away has stopped, by name."""
    status = json.loads(subprocess.check_output(["podwire", "status", named, "-o", "json"]))
    return {
        machine["name"]: bool(machine["lost"])
        for machine in status["machines"]
        if (found := re.fullmatch(rf"{release}-machine-(\d+)", machine["name"]))
        and int(found[1]) >= int(count)
    }


podwire("machines", "join", address, "--nodes=0", f"--machine={own_name}", "--detach")
try:
    deadline = time.monotonic() + WAIT_S
    # A pod that still runs would restart after its removal, and join again.
    while running := [name for name, has_stopped in surplus().items() if not has_stopped]:
        if time.monotonic() > deadline:
            sys.exit(f"still running after {WAIT_S} s: {', '.join(running)}")
        time.sleep(1)
    for name in surplus():
        # Its pods have already ended, so no disruption budget can protect them.
        podwire("machines", "remove", named, "--force", name)
finally:
    podwire("down", named)
