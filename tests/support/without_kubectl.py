"""The installation of a user who has no kubectl.

Removing kubectl from PATH is not enough: Podwire also looks next to its interpreter, where the
development environment has one.  So the commands run in a second virtual environment, which shares
the packages of the first, but not its programs.
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.support.harness import Podwire


def hide_kubectl(podwire: Podwire, directory: Path, *host_programs: str) -> None:
    """Leave only ``python``, ``podwire`` and these programs on the PATH of ``podwire.run``."""
    programs = directory / "venv" / "bin"
    programs.mkdir(parents=True)
    shutil.copy(Path(sys.prefix, "pyvenv.cfg"), programs.parent)
    (programs.parent / "lib").symlink_to(Path(sys.prefix, "lib"))
    (programs / "python").symlink_to(Path(sys.executable).resolve())
    for name in host_programs:
        found = shutil.which(name)
        assert found, f"{name} is not installed"
        (programs / name).symlink_to(found)
    command = programs / "podwire"
    command.write_text(f'#!/bin/sh\nexec "{programs}/python" -m podwire "$@"\n')
    command.chmod(0o755)
    podwire.env["PATH"] = str(programs)
    lookup = "from podwire.cluster.client.kubectl_lookup import find_kubectl"
    found = podwire.run(["python", "-c", f"{lookup}; print(find_kubectl())"]).out.strip()
    assert found == "None", f"Podwire still finds {found}"


def assert_commands_can_be_pasted(output: str, cluster: str) -> None:
    """Check that a demo's commands for the host need no kubectl, and select the demo's cluster."""
    lines = [line.strip() for line in output.splitlines()]
    assert [line for line in lines if line.startswith("kubectl ")] == []
    commands = [line.split()[1:] for line in lines if line.startswith("$ ")]
    assert commands
    for program, _, *arguments in commands:
        if program != "curl":
            assert [program, *arguments[:2]] == ["podwire", "--name", cluster], output
