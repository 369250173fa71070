"""Module names of the first release, kept for programs that were written against them.

Its packages were ``emulator``, ``agents`` and ``etcd``.  Unless another package owns such a name,
importing it gives the same module objects as ``podwire.emulator`` and so on.  In an installation,
``old_names.pth`` calls ``find`` after all other finders have failed; at the top of the repository,
Python finds the directory itself, whose ``__init__`` calls ``adopt``.  The three names are
deprecated, because other projects use them too.

``MOVED`` maps the first release's modules to their later locations.
"""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import sys
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire import moved

if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import CodeType, ModuleType

ROOTS: Final = ("emulator", "agents", "etcd")
_TODAY: Final = "podwire."


def _moved(package: str, modules: dict[str, str]) -> dict[str, str]:
    return {f"{package}.{old}": f"{package}.{new}" for old, new in modules.items()}


# What README.md and ARCHITECTURE.md of the first release named, or had classes of.
MOVED: Final = (
    _moved("emulator.netstack", {"fib": "ip.fib", "flows": "flow_cache.cache"})
    | _moved("emulator.net.stack", {"fib": "ip.fib", "flows": "flow_cache.cache"})
    | _moved(
        "agents.bird",
        {
            "config": "core.config",
            "connection": "core.session.connection",
            "connections": "core.session.connections",
            "events": "core.events",
            "exchange": "core.session.exchange",
            "filters": "core.filters.language",
            "fsm": "core.session.fsm",
            "kernel": "core.machine.kernel",
            "net": "core.net",
            "peer": "core.session.peer",
            "rib": "core.routes.rib",
            "snapshot": "core.snapshot",
            "speaker": "core.speaker",
            "strangers": "pending",
            "tracing": "core.tracing",
        },
    )
    | _moved("agents.kubelet", {"sandbox": "core.sandbox"})
    | _moved(
        "agents.calico",
        {
            "admission": "resources.admission",
            "client": "store.client",
            "cni": "cni.plugin",
            "confd.plan": "confd.core.plan",
            "confd.render": "confd.core.render",
            "confd.speaker": "confd.core.speaker",
            "confd.state": "confd.core.state",
            "datastore": "store.datastore",
            "felix.apply": "felix.core.apply",
            "felix.compute": "felix.core.compute",
            "felix.model": "felix.core.model",
            "felix.reading": "felix.core.reading",
            "ipam.model": "ipam.core.model",
            "mirror": "store.mirror",
            "pace": "store.pace",
            "resources": "resources.kinds",
            "startup": "node.startup",
            "tunnel": "node.tunnel",
        },
    )
    | {
        "agents.node.calico": "agents.calico.node.assembly",
        "agents.node.flannel": "agents.flannel.node.assembly",
        "agents.node.network": "agents.pod_network",
    }
)

# For modules that lost classes: the modules in which these are now defined.
MOVED_CLASSES: Final[dict[str, tuple[str, ...]]] = {
    "emulator.netstack.packet": (
        "emulator.netstack.hooks",
        "emulator.netstack.flow_cache.log",
        "emulator.netstack.trace",
    ),
}


def _follow_moves(name: str) -> str:
    """Return today's name of a module of release 0.2.0 or later."""
    name = _follow_first_moves(name)
    for old, new in moved.LATER:
        if name == old or name.startswith(f"{old}."):
            name = new + name.removeprefix(old)
    return name


def _follow_first_moves(name: str) -> str:
    package = name
    while package and package not in moved.MOVED:
        package = package.rpartition(".")[0]
    if not package or (package != name and moved.MOVED[package].startswith(f"{package}.")):
        return name
    return moved.MOVED[package] + name.removeprefix(package)


def find(name: str) -> ModuleSpec | None:
    """The spec of an old name; None if it is none, or names nothing any more."""
    old = name.removeprefix(_TODAY)
    if old == name and old.partition(".")[0] not in ROOTS:
        return None
    if old in moved.DISSOLVED:
        _follow()
        return ModuleSpec(name, None, is_package=True)
    today = _TODAY + _follow_moves(MOVED.get(old, old))
    members = tuple(map(_follow_moves, MOVED_CLASSES.get(old, ())))
    if today.startswith(f"{_TODAY}{old}."):  # the module has become a package: alias both
        members = (today.removeprefix(_TODAY),)
        today = _TODAY + old
    if today == name:
        return None
    try:
        spec = importlib.util.find_spec(today)
    except ModuleNotFoundError:
        return None
    if spec is None:
        return None
    is_package = spec.submodule_search_locations is not None
    return ModuleSpec(name, _Alias(today, members, spec), is_package=is_package)


def adopt(name: str) -> None:
    """Replace the module that Python is making of the repository's directory ``name``.

    Another project's directory on the path keeps the name, even if it has no ``__init__``.
    """
    ours = Path(__file__).resolve().parent.parent
    others = [entry for entry in sys.path if Path(entry or ".").resolve() != ours]
    theirs = PathFinder.find_spec(name, others)
    if theirs is not None:
        sys.modules[name] = importlib.util.module_from_spec(theirs)
        return
    _warn_deprecated(name)
    _follow()
    sys.modules[name] = importlib.import_module(_TODAY + name)


def _warn_deprecated(name: str) -> None:
    """Warn at the statement that imports an old top-level name."""
    from podwire.emulator.base.shown_warnings import show_warning

    frame, stacklevel = sys._getframe(), 1
    while frame.f_back is not None:
        module = frame.f_globals.get("__name__", "")
        if module not in (__name__, name) and module.partition(".")[0] != "importlib":
            break
        frame, stacklevel = frame.f_back, stacklevel + 1
    show_warning(
        f"{name!r} is a deprecated name of Podwire's package {_TODAY}{name}; import that instead. "
        f"If you meant another project's {name!r}, install it in this environment.",
        DeprecationWarning,
        stacklevel=stacklevel,
    )


class OldNames:
    """Finds modules below an old name before Python makes a second copy of their files."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """See ``importlib.abc.MetaPathFinder``."""
        root = name.partition(".")[0]
        if path is None or not _is_ours(root):
            return None
        return find(name)


class _Alias(Loader):
    """Loads a module by importing it under the name it has today."""

    def __init__(self, today: str, members: Sequence[str], spec: ModuleSpec) -> None:
        self._today = today
        self._members = members
        self._spec = spec

    def create_module(self, spec: ModuleSpec) -> None:
        """Leave it to the import system, which forgets it after ``exec_module``."""

    def exec_module(self, module: ModuleType) -> None:
        """Put today's module in its place."""
        if module.__name__ in ROOTS:
            _warn_deprecated(module.__name__)
        _follow()
        today = importlib.import_module(self._today)
        if self._members:
            vars(today).setdefault("__getattr__", self._member)
        sys.modules[module.__name__] = today

    def _member(self, name: str) -> object:
        """Look up a name that has moved out of the module."""
        if not name.startswith("__"):
            for place in self._members:
                with contextlib.suppress(AttributeError):
                    return getattr(importlib.import_module(_TODAY + place), name)
        raise AttributeError(f"module {self._today!r} has no attribute {name!r}")

    def get_code(self, name: str) -> CodeType | None:
        """The module's code, for ``python -m``."""
        get_code = getattr(self._spec.loader, "get_code", None)
        code: CodeType | None = None if get_code is None else get_code(self._today)
        return code


def _is_ours(root: str) -> bool:
    """Whether ``root`` is our package, and not another one of the same name."""
    module = sys.modules.get(root)
    return module is not None and module.__name__.partition(".")[0] == "podwire"


def _follow() -> None:
    if OldNames not in sys.meta_path:
        sys.meta_path.insert(0, OldNames)
