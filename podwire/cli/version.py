"""podwire version."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.version import VERSION

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """No arguments."""


def run(args: argparse.Namespace) -> int:
    print(f"podwire {VERSION}")
    return 0
