"""Abbreviated options that scripts may use, from before another option began with those letters."""

from __future__ import annotations

from typing import Final

_WITH_NAMESPACE: Final = (
    "crash", "cut", "exec", "hang", "heal", "impair", "logs", "poweroff", "shell", "slow",
)  # fmt: skip
# By subcommand and option: the shortest abbreviation that a release accepted.
_RELEASED: Final = {
    **{subcommand: {"--name": "--n"} for subcommand in _WITH_NAMESPACE},
    "compare": {"--loss": "--l", "--runs": "--r", "--seed": "--s"},
    "node": {"--ip": "--i", "--name": "--n", "--server": "--s"},
    "reach": {"--base": "--b", "--fail-on-findings": "--fa", "--svg": "--s", "--udp": "--u"},
    "run": {"--service": "--s"},
    "trace": {"--help": "--h"},
    "ui": {"--port": "--p"},
    "up": {
        "--etcd-endpoints": "--e",
        "--fresh": "--f",
        "--key": "--k",
        "--no-dns": "--no-",
        "--nodes": "--no",
        "--open": "--o",
        "--rbac": "--r",
        "--ttl": "--t",
    },
}


def released_option(subcommand: str, word: str) -> str | None:
    """Return the option that ``word`` abbreviates, even if it is ambiguous; None if not listed."""
    for option, shortest in _RELEASED.get(subcommand, {}).items():
        if option.startswith(word) and word.startswith(shortest):
            return option
    return None
