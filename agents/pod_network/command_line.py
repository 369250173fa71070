"""The interfaces of a pod network's subcommands, and of its steps in ``podwire demo``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    import argparse
    from collections.abc import Mapping
    from pathlib import Path


class Cluster(Protocol):
    """A running cluster, as a ``Verb`` sees it."""

    @property
    def name(self) -> str: ...

    async def status(self) -> dict[str, Any]:
        """Return the output of ``podwire status -o json``; raises UsageError if it is down."""


class Verb(Protocol):
    """A subcommand of ``podwire``, as a module or an object; Podwire adds the ``--name`` option."""

    def add_arguments(self, parser: argparse.ArgumentParser) -> None: ...

    async def run(self, args: argparse.Namespace, cluster: Cluster) -> int:
        """Run the subcommand and return its exit code."""


class Demo(Protocol):
    """Functions for the steps of ``podwire demo``.

    ``podwire``, ``on_node`` and ``kubectl`` run a command and return its output, which they can
    print as well.  With ``check`` a failed command aborts the demo.
    """

    @property
    def name(self) -> str:
        """The cluster's name."""

    @property
    def scratch(self) -> Path:
        """A directory for temporary files."""

    def step(self, text: str) -> None:
        """Begin a step with this heading."""

    def require(self, condition: bool, error: str) -> None:
        """Abort the demo with the message ``error`` if the condition is false."""

    def podwire(self, *argv: str, check: bool = True, print_output: bool = False) -> str: ...

    def on_node(
        self,
        node: Mapping[str, Any],
        *argv: str,
        check: bool = True,
        print_output: bool = False,
        print_command: bool = True,
    ) -> str: ...

    def kubectl(
        self, *argv: str, print_output: bool = False, print_command: bool = False
    ) -> str: ...
