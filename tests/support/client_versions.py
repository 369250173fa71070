"""Stock kubectl and helm in many versions, from conda-forge, in the user's cache folder.

``python -m tests.support.client_versions [--all]`` fetches those that ``make test-all`` uses, or
every minor version that is to be had.  It needs micromamba.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

CACHE: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
FOLDER: Final = CACHE / "podwire-test-peers/clients"
# A program's package, and how many version components distinguish its releases.
PACKAGES: Final = {"kubectl": ("kubernetes-client", 2), "helm": ("kubernetes-helm", 1)}
USUAL: Final = {"kubectl": ("1.34",), "helm": ("4",)}
# Older ones lack options that every tutorial uses; helm 2 needs a separate server.
OLDEST: Final = {"kubectl": (1, 20), "helm": (3,)}
# Set to have tests use all that were fetched.
ALL: Final = "PODWIRE_TEST_ALL_CLIENTS"


def fetched(program: str) -> dict[str, str]:
    """The paths of a program, by version."""
    found = {
        path.parents[1].name.removeprefix(f"{program}-"): str(path)
        for path in sorted(FOLDER.glob(f"{program}-*/bin/{program}"))
    }
    return {
        name: path for name, path in found.items() if name in USUAL[program] or ALL in os.environ
    }


def _offered(program: str) -> list[str]:
    package, numbers = PACKAGES[program]
    search = ["micromamba", "search", "--json", "-c", "conda-forge", package]
    found = json.loads(subprocess.run(search, stdout=subprocess.PIPE, check=True).stdout)
    versions = {
        tuple(map(int, each["version"].split(".")[:numbers])) for each in found["result"]["pkgs"]
    }
    return [".".join(map(str, each)) for each in sorted(versions) if each >= OLDEST[program]]


def main() -> int:
    """Fetch what is missing; the exit code is 1 if something could not be."""
    if shutil.which("micromamba") is None:
        print("no micromamba here: tests with helm and other kubectls are skipped", file=sys.stderr)
        return 1
    failed = 0
    for program, (package, _) in PACKAGES.items():
        for version in _offered(program) if "--all" in sys.argv else USUAL[program]:
            home = FOLDER / f"{program}-{version}"
            create = ["micromamba", "create", "-q", "-y", "-p", home, "-c", "conda-forge"]
            is_there = (home / "bin" / program).exists()
            if not is_there and subprocess.run([*create, f"{package}={version}"]).returncode:
                print(f"no {program} {version}: tests with it are skipped", file=sys.stderr)
                failed = 1
    return failed


if __name__ == "__main__":
    sys.exit(main())
