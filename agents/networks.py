"""The table of pod networks, which other packages can extend by entry points.

A package adds a network with an entry point that refers to its ``Network`` class, and a
subcommand with one that refers to a ``Verb`` (see ``agents/pod_network/``)::

    [project.entry-points."podwire.networks"]
    static = "static_routes:StaticRoutes"

    [project.entry-points."podwire.verbs"]
    staticctl = "static_routes.staticctl"

The code of a network is imported when it is first used.  Entry points are read only for names that
are not in the table, and for the help, since reading them is slow.

A network can also be a Python file (see ``agents/routed/``).  Loading it runs its code, so it must
be named by a ``NetworkFile``.  A plain string, which is all that a cluster file, a lesson, a link
or another machine can supply, never loads a file.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.user_code import entry_points

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

    from podwire.agents.calico.tools.pinning import Pinning as Pinning
    from podwire.agents.pod_network import Network, Verb

NETWORKS_GROUP: Final = "podwire.networks"
VERBS_GROUP: Final = "podwire.verbs"


# Network → module:class, relative to this package.
_NETWORKS: Final = {
    "flannel": ".flannel.network:Flannel",
    "calico": ".calico.network:Calico",
    "gossip": ".gossip.network:Gossip",
    "weave": ".weave.network:Weave",
}
# Built-in cluster file → the network in whose folder it is, as presets/NAME.yaml.
_PRESETS: Final = {
    "flannel": "flannel",
    "coreos": "flannel",
    "calico": "calico",
}
# Verb of the command line → its module and its one-line help.
_VERBS: Final = {
    "calicoctl": (".calico.tools.calicoctl", "run calicoctl against a Calico cluster"),
}

NAMES: Final = tuple(_NETWORKS)
DEFAULT: Final = "flannel"
# Those that have a ``Network.manifest``.
INSTALLABLE: Final = (DEFAULT, "calico")
# The pod networks that send each packet straight to its destination's node.
WITHOUT_RELAYS: Final = ("flannel", "calico")
# The network that can give pods the addresses that they have in another cluster.
PINNING: Final = "calico"
PRESETS: Final = tuple(_PRESETS)
VERBS: Final = {name: text for name, (_, text) in _VERBS.items()}


def pinning() -> type[Pinning]:
    """Return how the network ``PINNING`` reproduces the addresses of another cluster."""
    found: type[Pinning] = _import(".calico.tools.pinning:Pinning")
    return found


class NetworkFile(str):
    """The absolute path of a Python file that the user has asked to run as the pod network."""

    __slots__ = ()


def from_argument(network: str | os.PathLike[str]) -> str:
    """Return a network's name, or a ``NetworkFile`` for a path that ends in ``.py``.

    Call this only for the user's explicit argument, or for the copy in the cluster's directory.
    """
    text = os.fspath(network) if isinstance(network, os.PathLike) else network
    if str(text).endswith(".py"):  # the cluster's validation rejects other types
        return NetworkFile(os.path.abspath(os.path.expanduser(text)))
    return text


def is_file(name: str) -> bool:
    """Return whether a string is the path of a network's file, or the name of that network."""
    return name.endswith(".py") or ".py:" in name


def load(network: str) -> type[Network]:
    """Return the network for a cluster that is about to start; raises UsageError."""
    if isinstance(network, NetworkFile):
        loaded: type[Network] = _import(".routed.loader:load")(str(network))
        return loaded
    if is_file(network):
        raise UsageError(
            f"network: {network!r} would run Python code, so only an explicit argument can name "
            "it: --network FILE.py, or Cluster(network=…)"
        )
    return find(network)


def find(name: str) -> type[Network]:
    """Return the named network; raises UsageError if it is unknown or cannot be imported.

    For a file's network, this is the base class: tools work without the file, which may have
    changed.  A routing protocol is named ``FILE.py``, and any other network ``FILE.py:CLASS``.
    """
    if is_file(name):
        place = ".routed.network:RoutedNetwork" if name.endswith(".py") else ".pod_network:Network"
        base: type[Network] = _import(place)
        return base
    if name in _NETWORKS:
        found: type[Network] = _import(_NETWORKS[name])
        return found
    others = _entry_points(NETWORKS_GROUP)
    if name not in others:
        known = ", ".join(installed())
        hint = "; the name of a network's file must end in .py" if os.sep in name else ""
        raise UsageError(f"network: {name!r} is not a known network ({known}){hint}")
    return _checked(others[name])


def installed() -> tuple[str, ...]:
    """The names of the built-in networks and of those that other packages add."""
    return tuple(dict.fromkeys((*NAMES, *_entry_points(NETWORKS_GROUP))))


def is_known(name: str) -> bool:
    """True if there is a network of that name; it is not imported."""
    return name in _NETWORKS or name in _entry_points(NETWORKS_GROUP)


def find_verb(name: str) -> Verb | None:
    """Return the named subcommand that a network or another package defines, or None."""
    if name in _VERBS:
        found: Verb = _import(_VERBS[name][0])
        return found
    entry = _entry_points(VERBS_GROUP).get(name)
    if entry is None:
        return None
    verb: Verb = _load(entry, "verb")
    return verb


def verbs_of_packages() -> dict[str, str]:
    """Return the subcommands that other packages define, with their packages; imports nothing."""
    if not _is_mentioned(VERBS_GROUP):
        return {}
    return {name: _package(entry) for name, entry in _entry_points(VERBS_GROUP).items()}


def preset_text(name: str, era: str | None = None) -> str:
    """The text of a built-in cluster file; raises UsageError if the name is unknown.

    Some presets have another file for an era, called NAME-ERA.yaml.
    """
    from importlib import resources

    if name not in _PRESETS:
        raise UsageError(f"--preset: {name!r} is not a preset ({', '.join(PRESETS)})")
    folder = resources.files(f"{__package__}.{_PRESETS[name]}") / "presets"
    of_era = folder / f"{name}-{era}.yaml"
    return (of_era if of_era.is_file() else folder / f"{name}.yaml").read_text()


def _import(place: str) -> Any:
    module, _, name = place.partition(":")
    imported = importlib.import_module(module, __package__)
    return getattr(imported, name) if name else imported


def _entry_points(group: str) -> dict[str, EntryPoint]:
    """The entry points of installed packages, by name."""
    return {entry.name: entry for entry in entry_points(group)}


def _is_mentioned(group: str) -> bool:
    """False if no installed package has entry points of a group.

    ``importlib.metadata``, which knows exactly, would take longer to import than the help to print.
    """
    for folder in sys.path:
        try:
            names = os.listdir(folder or ".")
        except NotADirectoryError:
            return True  # A zip file, which may have packages.
        except OSError:
            continue
        for name in names:
            if name.endswith((".dist-info", ".egg-info")):
                with (
                    contextlib.suppress(OSError),
                    open(os.path.join(folder, name, "entry_points.txt"), "rb") as file,
                ):
                    if group.encode() in file.read():
                        return True
    return False


def _load(entry: EntryPoint, what: str) -> Any:
    """Import the object of an entry point; raises UsageError with the package if that fails."""
    try:
        return entry.load()
    # The import of another package's code can raise anything.
    except (Exception, SystemExit) as error:
        from podwire.emulator.base.error_location import place_of

        place = f" ({found})" if (found := place_of(error)) else ""
        raise UsageError(
            f"{_invalid(entry, what)}: {entry.value}: {type(error).__name__}: {error}{place}"
        ) from error


def _checked(entry: EntryPoint) -> type[Network]:
    """The network of another package; raises UsageError if the class is not a valid one."""
    from podwire.agents.pod_network import Network

    found = _load(entry, "network")
    name = getattr(found, "name", None)
    if not (isinstance(found, type) and issubclass(found, Network)):
        problem = "is not derived from podwire.networks.Network"
    elif name != entry.name:
        problem = f"has the name {name!r}, not {entry.name!r}"
    else:
        return found
    raise UsageError(f"{_invalid(entry, 'network')}: {entry.value} {problem}")


def _invalid(entry: EntryPoint, what: str) -> str:
    return f'entry point "{entry.name}" {_package(entry)} is not a valid {what}'


def _package(entry: EntryPoint) -> str:
    return "of a package" if entry.dist is None else f"of {entry.dist.name} {entry.dist.version}"
