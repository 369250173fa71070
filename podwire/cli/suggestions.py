"""Suggestions for unknown subcommands.  Users run them without a second look, so none does harm."""

from __future__ import annotations

from difflib import get_close_matches
from typing import TYPE_CHECKING, Final

from podwire.cli.overview import FAULTS, groups, plugin_subcommands, subcommands

if TYPE_CHECKING:
    from collections.abc import Iterable

_DESTRUCTIVE: Final = ("down", "stop", "rm")
# Advice → the subcommands of other tools that it applies to.
_ADVICE: Final = {
    "'podwire list' lists the clusters": ("ls", "ps", "cluster", "clusters"),
    "'podwire ui' opens the dashboard and its map": ("dashboard", "graph", "map", "topology"),
    "'podwire up' creates a cluster, and 'podwire kubectl' manages its objects": (
        *("create", "deploy", "init", "new"),
    ),
    "'podwire help down' explains how to remove a cluster": ("delete", "destroy", "remove", "rm"),
    "'podwire list' lists the clusters, and 'podwire kubectl get' their objects": ("get",),
    "use 'podwire kubectl {word}'": ("apply", "describe", "edit", "expose", "rollout", "wait"),
    "'podwire status' shows a cluster's components": ("info", "inspect", "show"),
    "'podwire env' selects a cluster for this shell": ("context", "select", "switch", "use"),
    "'podwire shell' opens a shell on a node": ("ssh",),
}


def closest(word: str, known: Iterable[str]) -> str | None:
    """Return the most similar of ``known``; None if there is none, or if it is destructive."""
    close = get_close_matches(word.lower(), known, n=1)
    destructive = {*_DESTRUCTIVE, *groups()[FAULTS]} - {"heal"}
    return close[0] if close and close[0] not in destructive else None


def for_unknown_subcommand(word: str) -> str:
    """Return the text to append to the error, or ""."""
    for advice, words in _ADVICE.items():
        if word in words:
            return f"; {advice.format(word=word)}"
    close = closest(word, [*subcommands(), *plugin_subcommands()])
    return f"; did you mean '{close}'?" if close else ""
