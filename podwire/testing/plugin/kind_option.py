"""``--podwire-as-kind``: gives tests that run kind a program that starts Podwire instead."""

from __future__ import annotations

import contextlib
import functools
import importlib
import inspect
import os
import shlex
import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.installation import podwire_command
from podwire.testing.patches.installer import assign

if TYPE_CHECKING:
    import pytest


def replace_kind(config: pytest.Config) -> None:
    """Put the program first on ``PATH``, and pass it to pytest-kind."""
    folder = tempfile.mkdtemp(prefix="podwire-kind-")
    config.add_cleanup(lambda: shutil.rmtree(folder, ignore_errors=True))
    program = os.path.join(folder, "kind")
    with open(program, "w") as file:
        file.write(f'#!/bin/sh\nexec {shlex.join(podwire_command())} kind "$@"\n')
    os.chmod(program, 0o755)
    os.environ["PATH"] = f"{folder}{os.pathsep}{os.environ.get('PATH', '')}"
    # pytest-kind would download one.
    if hasattr(config.option, "kind_bin") and not config.option.kind_bin:
        config.option.kind_bin = program
    with contextlib.suppress(ImportError):
        _replace_default_paths(importlib.import_module("pytest_kind").KindCluster, program)


def _replace_default_paths(kind_cluster: Any, program: str) -> None:
    """Let a KindCluster that a test creates use our kind, and the user's kubectl."""
    paths = {"kind_path": program, "kubectl_path": shutil.which("kubectl")}
    start = kind_cluster.__init__

    @functools.wraps(start)
    def with_paths(self: Any, *args: Any, **options: Any) -> None:
        given = inspect.signature(start).bind(self, *args, **options).arguments
        found = {name: Path(path) for name, path in paths.items() if path and not given.get(name)}
        start(**{**given, **found})

    assign("pytest_kind.KindCluster: __init__", kind_cluster, with_paths)
