"""podwire schema: prints the JSON Schema of the cluster file."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents import networks

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = (
        "Editors use the schema to complete and check cluster files. It includes the pod networks "
        "of installed packages. Save it with 'podwire schema > cluster.schema.json'."
    )


def run(args: argparse.Namespace) -> int:
    from podwire.cluster.spec.schema import schema_text

    print(schema_text(networks.installed()), end="")
    return 0
