"""The subcommands by task, and the help pages that list them; imports none of their modules."""

from __future__ import annotations

import argparse
from typing import Final

from podwire.agents import networks

DESCRIPTION: Final = "Emulate a Kubernetes cluster and its network, packet by packet, without root."
FIRST_STEPS: Final = f"""\
{DESCRIPTION}

First steps:
  podwire up --detach          # start a cluster with three nodes
  eval "$(podwire env)"        # use it in this shell
  podwire kubectl get nodes    # run kubectl, even if it is not installed

'podwire demo' gives a guided tour, and 'podwire --help' lists all subcommands."""

FAULTS: Final = "The emulator - inject faults"
# Heading → subcommand → its one-line help.  ``groups`` adds the faults.  The headings follow the
# three parts of Podwire, as ARCHITECTURE.md and the documentation site do.
_GROUPS: Final = {
    "The emulator - run a cluster": {
        "up": "start a cluster",
        "demo": "run a short demonstration on a temporary cluster",
        "status": "show the components of a cluster and its active faults",
        "logs": "print the logs of a cluster's components",
        "list": "list the running and stopped clusters",
        "stop": "stop a cluster and keep its files",
        "start": "resume a stopped cluster",
        "down": "stop a cluster and remove its files",
        "nodes": "add nodes to a running cluster, or remove them",
        "machines": "list the machines of a cluster, join it from another machine, or remove one",
    },
    "The emulator - run one component": {
        "etcd": "run only etcd, in this terminal",
        "controlplane": "run only the control plane, in this terminal",
        "node": "run only one node, in this terminal",
    },
    "The emulator - use a cluster": {
        "env": "print the variables that select a cluster for podwire, kubectl and etcdctl",
        "kubeconfig": "print the path of the cluster's kubeconfig",
        "kubectl": "run kubectl against the cluster: the installed one, or else the built-in one",
        **networks.VERBS,
    },
    FAULTS: {},
    "The programs inside it": {
        "exec": "run a command on a node or client",
        "shell": "open a shell on a node or client",
        "images": "manage the images that pods can run: list, load, pull and remove them",
        "join": "run a host program in the network of a pod or node",
        "run": "run a host program as a pod",
    },
    "The tools on top": {
        "ui": "open the dashboard and its live map of the network in a browser",
        "trace": "show the path of a connection, and why it fails",
        "diagnose": "list the problems of a cluster's network, the most likely root cause first",
        "changes": "list what users and their programs have changed, and how to undo it",
        "capture": "capture the packets of an interface to a pcapng file",
        "learn": "repair a broken cluster in a guided lesson",
        "compare": "compare pod networks in a failure scenario or on topologies",
        "reach": "list the connections that manifests allow, and what a change opens or closes",
        "kind": "manage clusters with kind's command line and configuration files",
    },
    "Set up Podwire": {
        "doctor": "check that the host meets Podwire's requirements",
        "completion": "print the completion script for bash, zsh or fish",
        "schema": "print the JSON Schema of the cluster file, for editors",
        "version": "print the version",
    },
}
# All built-in subcommands except those of faults, whose table the others need not import.
GENERAL: Final = {name: text for group in _GROUPS.values() for name, text in group.items()}
# The subcommands that existed when plug-ins were introduced.  A plug-in's subcommand replaces any
# other built-in one, so that a new release does not hide it.  Never add a name.
RESERVED: Final = frozenset(
    (
        *("up", "down", "stop", "start", "status", "nodes", "images", "kind", "doctor", "version"),
        *("env", "kubeconfig", "calicoctl", "exec", "shell", "join", "run", "demo", "compare"),
        *("trace", "capture", "logs", "cut", "impair", "crash", "poweroff", "hang", "slow", "heal"),
        *("etcd", "controlplane", "node"),
    )
)


def groups() -> dict[str, dict[str, str]]:
    """Return the one-line helps of the built-in subcommands, by task."""
    from podwire.emulator.base.fault_kinds import SUBCOMMANDS

    *others, last = (name for name, kind in SUBCOMMANDS.items() if kind.lasts)
    faults = {name: kind.summary for name, kind in SUBCOMMANDS.items()}
    faults["heal"] = f"undo the faults of {', '.join(others)} and {last}"
    return {**_GROUPS, FAULTS: faults}


def subcommands() -> dict[str, str]:
    """Return the one-line helps of the built-in subcommands."""
    return {name: text for group in groups().values() for name, text in group.items()}


def summary(name: str) -> str | None:
    """Return the one-line help of a subcommand, or None if it is not built in."""
    return GENERAL.get(name) or subcommands().get(name)


def plugin_subcommands() -> dict[str, str]:
    """Return the subcommands that other packages add, with their packages."""
    found = networks.verbs_of_packages()
    return {name: text for name, text in found.items() if name not in RESERVED}


def is_built_in(name: str) -> bool:
    """Return whether a subcommand is built in, and no plug-in replaces it."""
    return summary(name) is not None and (name in RESERVED or name not in plugin_subcommands())


def help_page() -> str:
    """Return the text of ``podwire --help``."""
    # argparse cannot group subcommands, so they are formatted as positional arguments.
    page = argparse.ArgumentParser(
        usage="podwire [-h] [-V] SUBCOMMAND ...",
        description=DESCRIPTION,
        epilog="'podwire SUBCOMMAND --help' shows the options of a subcommand.",
    )
    page.add_argument("-V", "--version", action="store_true", help=summary("version"))
    plugins = plugin_subcommands()
    for title, texts in groups().items():
        group = page.add_argument_group(title)
        for name, text in texts.items():
            if name not in plugins:
                group.add_argument(name, help=text)
    group = page.add_argument_group("From other packages")
    for name, text in plugins.items():
        note = "; replaces the built-in subcommand" if summary(name) else ""
        group.add_argument(name, help=text + note)
    return page.format_help()
