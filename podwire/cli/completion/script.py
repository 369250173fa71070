"""podwire completion: print the script with which a shell requests completions from Podwire."""

from __future__ import annotations

from typing import TYPE_CHECKING

from argcomplete.shell_integration import shellcode

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("shell", choices=("bash", "zsh", "fish"), help="the shell")
    parser.epilog = (
        'Add eval "$(podwire completion bash)" to ~/.bashrc, eval "$(podwire completion zsh)" to '
        "~/.zshrc after compinit, or 'podwire completion fish | source' to config.fish."
    )


def run(args: argparse.Namespace) -> int:
    print(shellcode(["podwire"], use_defaults=False, shell=args.shell))
    return 0
