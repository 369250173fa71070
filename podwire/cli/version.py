"""podwire version."""

from __future__ import annotations

import importlib.metadata
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """No arguments."""


def run(args: argparse.Namespace) -> int:
    try:
        version = importlib.metadata.version("podwire")
    except importlib.metadata.PackageNotFoundError:
        version = "(a checkout that is not installed)"
    print(f"podwire {version}")
    return 0
