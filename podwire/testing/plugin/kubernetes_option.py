"""``--podwire-kubernetes``: runs an unchanged test suite on a real control plane."""

from __future__ import annotations

import contextlib
from typing import Final

import pytest

from podwire.cluster.spec.real_control_plane import absolute_directory
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.server_programs import find_server_programs
from podwire.testing import default_control_plane
from podwire.testing.plugin.header import add_header

OPTION: Final = "--podwire-kubernetes"


def apply_option(config: pytest.Config) -> None:
    """Check the directory, and make it the default until the run ends; raises pytest.UsageError."""
    if config.getoption("--podwire-as-kind"):
        raise pytest.UsageError(
            f"{OPTION} cannot be combined with --podwire-as-kind, because 'podwire kind' runs only "
            "the built-in control plane"
        )
    directory = absolute_directory(config.getoption(OPTION), str(config.invocation_params.dir))
    try:
        version = find_server_programs(directory).version
    except UsageError as error:
        raise pytest.UsageError(f"{OPTION}: {str(error).removeprefix('kubernetes: ')}") from None

    stack = contextlib.ExitStack()
    stack.enter_context(default_control_plane.using(directory))
    config.add_cleanup(stack.close)
    header = (
        f"podwire: Kubernetes {version} from {directory}; virtual time keeps the built-in control "
        "plane"
    )
    add_header(config, header)
