"""Runs kustomize or Helm on a directory, within limits, and returns the manifests that it prints.

No option enables plugins or access to a cluster.  Paths are absolute, so that a tool cannot take
one for an option, a URL or the name of a repository.
"""

from __future__ import annotations

import contextlib
import os
import selectors
import shutil
import signal
import subprocess
import time
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.inputs import files
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yaml_limits import MIB
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.release import VERSION

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

# Enough to download a remote base.
MAX_BUILD_S: Final = 120.0
# The end of a tool's error output that is shown.
MAX_ERROR_BYTES: Final = 2000
_CHUNK_BYTES: Final = 1 << 16
# A user's kuberc could add options to kubectl, such as the one that enables plugins.
_ENVIRONMENT: Final = {"KUBERC": "off", "HELM_NO_PLUGINS": "1", "GIT_TERMINAL_PROMPT": "0"}


class BuildError(UsageError):
    """A tool is missing or has failed; the message has several lines, and is printable."""


class Built(NamedTuple):
    """The output of a tool, and the tool's name, such as ``kubectl kustomize``."""

    tool: str
    output: bytes


def kustomize(directory: Path) -> Built:
    """Build a kustomization; raises UsageError."""
    for program, subcommand in (("kustomize", "build"), ("kubectl", "kustomize")):
        if shutil.which(program):
            return _run(directory, [program, subcommand, str(directory.absolute())])
    raise _failure(directory, "cannot build it: neither kustomize nor kubectl is on the PATH")


def helm(chart: Path, release: str, namespace: str) -> Built:
    """Render a chart with its default values, for the emulated cluster; raises UsageError."""
    if not shutil.which("helm"):
        raise _failure(chart, "cannot render it: helm is not on the PATH")
    # Helm knows only groups and versions by itself, but charts also test for kinds.
    kinds = sorted(f"{resource.group_version}/{resource.kind}" for resource in load_kinds())
    options = [
        f"--namespace={namespace}",
        "--include-crds",
        f"--kube-version={VERSION}",
        f"--api-versions={','.join(kinds)}",
    ]
    return _run(chart, ["helm", "template", release, str(chart.absolute()), *options])


def _run(path: Path, command: Sequence[str]) -> Built:
    tool = " ".join(command[:2])
    try:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=os.environ | _ENVIRONMENT,
            start_new_session=True,
        )
    except (OSError, ValueError) as error:
        raise _failure(path, f"cannot run {tool}: {error}") from None
    with process:
        try:
            output, errors = _collect(process)
        except subprocess.TimeoutExpired:
            raise _failure(path, f"{tool} did not finish within {MAX_BUILD_S:g} s") from None
        finally:
            if process.returncode is None:
                # The group includes the tool's own children, such as git.
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.killpg(process.pid, signal.SIGKILL)
    if len(output) > files.MAX_FILE_BYTES:
        raise _failure(path, f"{tool} printed more than {files.MAX_FILE_BYTES // MIB} MiB")
    if process.returncode:
        details = [f"  {line}" for line in errors.decode(errors="replace").splitlines() if line]
        raise _failure(
            path,
            f"{tool} failed with exit code {process.returncode}:",
            *details,
            "If it needs other options, run it yourself, and pass its output instead.",
        )
    return Built(tool, output)


def _collect(process: subprocess.Popen[bytes]) -> tuple[bytes, bytes]:
    """Return the output and the end of the errors, once the process exits or prints too much."""
    assert process.stdout is not None
    assert process.stderr is not None
    deadline = time.monotonic() + MAX_BUILD_S
    output, errors = bytearray(), bytearray()
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ, output)
        selector.register(process.stderr, selectors.EVENT_READ, errors)
        while selector.get_map():
            remaining_s = deadline - time.monotonic()
            if remaining_s <= 0:
                raise subprocess.TimeoutExpired(process.args, MAX_BUILD_S)
            for key, _ in selector.select(remaining_s):
                if chunk := os.read(key.fd, _CHUNK_BYTES):
                    key.data.extend(chunk)
                else:
                    selector.unregister(key.fileobj)
            del errors[:-MAX_ERROR_BYTES]
            if len(output) > files.MAX_FILE_BYTES:
                return bytes(output), bytes(errors)
    process.wait(max(0.0, deadline - time.monotonic()))
    return bytes(output), bytes(errors)


def _failure(path: Path, problem: str, *details: str) -> BuildError:
    return BuildError("\n".join(map(printable, (f"{path}: {problem}", *details))))
