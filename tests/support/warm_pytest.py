"""The process that ``inner_pytest`` forks for each run.

Unlike the process of ``warm_podwire``, it only imports modules, and does not tune the interpreter:
its forks stand for a user's pytest.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import os
import pkgutil
import socket
import sys
import threading
from typing import Final

import pytest

from podwire import features
from tests.support.warm_podwire import serve

# What a test with a small cluster in virtual time imports; a package includes all of its modules.
PRELOADED: Final = (
    "_pytest",
    "podwire.agents.apiserver",
    "podwire.agents.controllers",
    "podwire.agents.flannel",
    "podwire.agents.node.control",
    "podwire.cluster.virtual",
    "podwire.emulator.kube.apimachinery",
    "podwire.testing",
)


def preload() -> None:
    gc.disable()  # imports create no garbage
    for name in PRELOADED:
        for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
            # Adapters import optional libraries, which tests/lowest does not install.
            with contextlib.suppress(ModuleNotFoundError):
                importlib.import_module(module.name)
    features.load("diagnosis", "yaml")
    assert "hypothesis" not in sys.modules, "some runs check that the plugin works without it"
    gc.freeze()  # forks would copy the pages that the collector visits
    gc.enable()


def run_pytest() -> int:
    """Behave like ``python -m pytest``, up to the point where the interpreter frees its modules."""
    sys.argv[0] = "pytest"
    sys.path.insert(0, os.getcwd())
    code = pytest.main()
    threading._shutdown()
    atexit._run_exitfuncs()
    return int(code)


if __name__ == "__main__":
    preload()
    serve(socket.socket(fileno=int(sys.argv[1])), run_pytest)
