"""The option ``--show``, which adds details to the output of separately started nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import argparse
    from collections.abc import Mapping, Sequence

VARIABLE: Final = "PODWIRE_SHOW"
_DETAILS: Final = ("packets", "probes")


def add_show_option(parser: argparse.ArgumentParser, condition: str = "") -> None:
    """Add the option; ``condition`` begins its help."""
    parser.add_argument(
        "--show",
        action="append",
        metavar="WHAT",
        help=f"{condition}also print 'packets' (the headers of the first packet of each flow "
        "between nodes) or 'probes' (keepalives and probes); repeat the option or use a comma for "
        f"both (default: ${VARIABLE})",
    )


def shown_details(given: Sequence[str] | None, environment: Mapping[str, str]) -> frozenset[str]:
    """Return the values of the option or, without it, of its variable; raises UsageError."""
    text = environment.get(VARIABLE, "") if given is None else ",".join(given)
    details = frozenset(word.strip() for word in text.split(",")) - {""}
    if unknown := details.difference(_DETAILS):
        origin = VARIABLE if given is None else "--show"
        raise UsageError(
            f"{origin}: unknown value {min(unknown)!r}; use packets, probes or packets,probes"
        )
    return details
