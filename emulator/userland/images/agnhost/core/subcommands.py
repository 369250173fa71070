"""agnhost's top-level help for its subcommands."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

_ELSEWHERE: Final = "this agnhost subcommand is not emulated, because it does not test the network"
# Subcommands of the real program, and why they are not here.
NOT_BUILT: Final = {
    "audit-proxy": _ELSEWHERE,
    "external-metrics": _ELSEWHERE,
    "fake-gitserver": _ELSEWHERE,
    "fake-registry-server": _ELSEWHERE,
    "h2c-server": "Podwire has no HTTP/2 server for pods",
    "invalid-conntrack-state-server": "Podwire's pods cannot send raw packets",
    "mtlsclient": _ELSEWHERE,
    "mtlsserver": _ELSEWHERE,
    "nonewprivs": _ELSEWHERE,
    "podcertificatesigner": _ELSEWHERE,
    "resource-consumer-controller": "Podwire does not measure the CPU time or memory of pods",
    "stress": "Podwire does not measure the CPU time or memory of pods",
    "test-service-account-issuer-discovery": _ELSEWHERE,
}


def unknown(name: str) -> str:
    """Cobra's answer to a word that is no subcommand."""
    return f'Error: unknown command "{name}" for "app"\nRun \'app --help\' for usage.'


def root_help(texts: Mapping[str, str]) -> str:
    """Cobra's list of all subcommands."""
    width = max(map(len, texts)) + 1
    rows = "".join(f"  {name:{width}}{text}\n" for name, text in sorted(texts.items()))
    return (
        f"Usage:\n  app [command]\n\nAvailable Commands:\n{rows}\n"
        'Use "app [command] --help" for more information about a command.\n'
    )
