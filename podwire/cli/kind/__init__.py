"""podwire kind: kind's own command line, for jobs and scripts that call ``kind``."""

from podwire.cli.kind.command import add_arguments, run

__all__ = ["add_arguments", "run"]
