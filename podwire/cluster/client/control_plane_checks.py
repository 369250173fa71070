"""Checks the directories of real control planes, for ``podwire doctor``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cluster.client.machine_checks import CheckResult
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.inventory import cluster_names
from podwire.cluster.state.stored import read_record
from podwire.cluster.state.version_skew import find_skew
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.server_programs import find_server_programs, untested_warning

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.cluster.spec.request import Record


def given_control_plane(directory: str) -> CheckResult:
    """Check the directory of ``--kubernetes``."""
    return _check("--kubernetes", directory)


def stored_control_planes() -> Iterator[CheckResult]:
    """Check the directory of each stored cluster that has a real control plane."""
    for name, record in _records():
        if not record.request.kubernetes:
            continue
        result = _check(f"cluster {name}", record.request.kubernetes, record.kubernetes_version)
        if not result.is_there:
            remedy = f"'podwire start --name {name} --kubernetes DIR' changes its directory."
            result = result._replace(text=f"{result.text}\n{remedy}")
        yield result


def _records() -> Iterator[tuple[str, Record]]:
    """Yield the readable records; the check of the state directory, or ``list``, reports others."""
    try:
        names = cluster_names()
    except OSError, UsageError:
        return
    for name in names:
        try:
            record = read_record(cluster_directory(name))
        except UsageError:
            continue
        if record is not None:
            yield name, record


def _check(what: str, directory: str, stored_version: str = "") -> CheckResult:
    try:
        programs = find_server_programs(directory)
    except UsageError as error:
        return CheckResult(what, False, str(error).removeprefix("kubernetes: "))
    found = f"Kubernetes {programs.version} in {programs.apiserver.parent}"
    if stored_version and (skew := find_skew(stored_version, programs.version)):
        return CheckResult(what, False, f"{found}, but the cluster {skew.reason}")
    warning = untested_warning(programs.version)
    return CheckResult(what, True, f"{found}\n{warning}".strip())
