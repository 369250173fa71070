"""Rules that let only the tables of eras and pod networks decide by a name."""

from __future__ import annotations

import ast
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.emulator.base import eras

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tools.source_rules.source_file import SourceFile

ERA_TABLE: Final = "emulator/base/eras.py"
# These read the cluster file, or the flags --era and --style.
ERA_READERS: Final = {
    ERA_TABLE,
    "podwire/cluster/spec/cluster_file.py",
    "podwire/cluster/spec/options.py",
    "podwire/cli/exec.py",
    "podwire/cli/shell.py",
    "agents/node/commands.py",
}
ERA_IDENTIFIERS: Final = {"ERAS", "find_era", "KUBEADM_2018", "COREOS_2017"}
SHARED_CODE: Final = (
    "podwire/",
    "emulator/",
    "agents/node/",
    "agents/node_base/",
    "agents/pod_network/node",
)
# They choose a network as a user does: for the demo's clusters, in Compose's suggested commands,
# and in the cluster files of people who come from kind and k3d.
NETWORK_CHOOSERS: Final = {
    "podwire/cli/lifecycle/compose_welcome.py",
    "podwire/cli/lifecycle/demo_overview.py",
    "podwire/cluster/spec/other_tools.py",
    "podwire/cluster/spec/kind_config/translation.py",
}


def era_names(file: SourceFile) -> Iterator[ast.AST]:
    """Add a named behavior to the table of eras, instead of using an era's name."""
    if file.path != ERA_TABLE:
        yield from (node for node in file.nodes(ast.Constant) if node.value in eras.ERAS)


def identified_eras(file: SourceFile) -> Iterator[ast.AST]:
    """Read a named behavior of the era, instead of asking which era it is."""
    if file.path in ERA_READERS or (".era" not in file.text and "eras" not in file.text):
        return
    yield from (node for node in file.nodes(ast.alias) if node.name in ERA_IDENTIFIERS)
    yield from (node for node in file.nodes(ast.Attribute) if node.attr in ERA_IDENTIFIERS)
    for comparison in file.nodes(ast.Compare):
        if ast.unparse(comparison.left).endswith((".era", ".era.name")):
            yield comparison


def network_names(file: SourceFile) -> Iterator[ast.AST]:
    """Ask the pod network through its interface; only its own package knows its name."""
    if file.path.startswith(SHARED_CODE) and file.path not in NETWORK_CHOOSERS:
        yield from (node for node in file.nodes(ast.Constant) if node.value in networks.NAMES)
