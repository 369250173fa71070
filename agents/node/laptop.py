"""The laptop's extras: an SSH key for the cluster's machines, and vagrant."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.agents.node.boot import VAGRANT_KUBECONFIG, login_of
from podwire.agents.node.ssh_server import key_of
from podwire.emulator.base.files.kept_file import KeptFile
from podwire.emulator.userland.shell.commands.net.ssh import KEY_FILE

# Where ``kubectl proxy`` of the laptop listens, for the browser of the host.
PROXY_PORT: Final = 8001
GUESTBOOK: Final = Path(__file__).parent / "files" / "guestbook.yaml"

if TYPE_CHECKING:
    import logging

    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.userland.shell.context import Command


def prepare_laptop(config: NodeConfig, log: logging.Logger) -> None:
    """Write the files that its user needs, unless they are there."""
    write_ssh_key(config, log)
    if config.era.has_vagrant_laptop:
        home = config.root / login_of(config).home.lstrip("/")
        for folder in (home, (home / VAGRANT_KUBECONFIG).parent):
            KeptFile(folder / GUESTBOOK.name, log, 0o644).write_default(GUESTBOOK.read_text())


def write_ssh_key(config: NodeConfig, log: logging.Logger) -> None:
    """Let its user log in to all machines of the cluster."""
    path = config.root / login_of(config).home.lstrip("/") / KEY_FILE
    KeptFile(path, log).write(f"{key_of(config.kubelet_token)}\n")


def laptop_commands(config: NodeConfig) -> dict[str, Command]:
    """The commands that the cluster's machines lack."""
    if not config.is_laptop:
        return {}
    from podwire.emulator.userland.shell.commands.net.vagrant import COMMAND

    return {"vagrant": COMMAND}
