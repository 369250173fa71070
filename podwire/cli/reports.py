"""Prints the reports of ``trace`` and ``diagnose``."""

from __future__ import annotations

import os
import sys

from podwire.diagnosis.core.output.wrapping import wrap_report


def print_report(text: str) -> None:
    """Wrap a report to the terminal's width; pipes and files get whole lines."""
    # A pseudo-terminal whose size was never set has 0 columns.
    columns = os.get_terminal_size(sys.stdout.fileno()).columns if sys.stdout.isatty() else 0
    print(wrap_report(text, columns) if columns else text)
