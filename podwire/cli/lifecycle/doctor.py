"""podwire doctor: check that the host meets Podwire's requirements."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.client.control_plane_checks import (
    given_control_plane,
    stored_control_planes,
)
from podwire.cluster.client.machine_checks import clusters, real_programs
from podwire.cluster.spec.real_control_plane import absolute_directory
from podwire.emulator.base.real_time import NEEDS_LINUX, is_linux

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable

    from podwire.cluster.client.machine_checks import CheckResult

WIDTH: Final = 25


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--kubernetes",
        metavar="DIR",
        help="also check the programs of a real control plane in this directory (default: only "
        "those of stored clusters)",
    )


def run(args: argparse.Namespace) -> int:
    """Print all findings; 1 if clusters cannot run."""
    print("Clusters")
    is_well = _print(clusters())
    if is_linux() or args.kubernetes:
        is_well &= _print_control_planes(args.kubernetes)
    if is_linux():
        print("\nReal programs in pods: podwire join, podwire run, real images")
        _print(real_programs())
    else:
        print(f"\nA real program, image or control plane {NEEDS_LINUX}.")
    return 0 if is_well else 1


def _print_control_planes(directory: str | None) -> bool:
    """Check the given directory and those of stored clusters; False if one cannot be used."""
    findings = [*stored_control_planes()]
    if directory:
        findings.insert(0, given_control_plane(absolute_directory(directory)))
    if findings:
        print("\nReal control planes: podwire up --kubernetes")
    return _print(findings)


def _print(findings: Iterable[CheckResult]) -> bool:
    is_well = True
    for finding in findings:
        is_well &= finding.is_there
        mark = "ok" if finding.is_there else "NO"
        label = f"  {mark}  {finding.what:{WIDTH}} "
        print(label + finding.text.replace("\n", "\n" + " " * len(label)), flush=True)
    return is_well
