"""Reads the output of the service ``welcome`` of compose.yaml."""

from __future__ import annotations


def suggested_commands(output: str) -> list[str]:
    """Return the lines that are meant for pasting."""
    _, _, suggestions = output.partition("In another terminal")
    return [line.strip() for line in suggestions.splitlines() if line.startswith("  ")]
