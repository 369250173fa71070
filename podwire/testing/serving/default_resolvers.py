"""Watches dnspython's default resolvers, which all pods share with the test.

The first lookup of a process creates one from the caller's /etc/resolv.conf, and later ones use it.
"""

from __future__ import annotations

import contextlib
import sys
import traceback
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.serving.network.errors import rejected

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.testing.instances.instance import Instance

RESOLV_CONF: Final = "/etc/resolv.conf"
MODULES: Final = ("dns.resolver", "dns.asyncresolver")

# For each module whose default resolver a pod has created, that pod's name and resolv.conf.
_CREATORS: Final[dict[str, tuple[str, str]]] = {}


def note_reader(instance: Instance) -> None:
    """Record whether a pod that opens its resolv.conf is creating a default resolver."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        module = frame.f_globals.get("__name__")
        if module in MODULES and frame.f_code.co_name == "reset_default_resolver":
            _CREATORS[module] = f"pod/{instance.pod}", instance.resolver_files[RESOLV_CONF]


def check_default_resolver(instance: Instance) -> None:
    """Raise UsageError if the caller is a default resolver with other settings than its pod's."""
    text = instance.resolver_files.get(RESOLV_CONF)
    for name in MODULES:
        resolver = getattr(sys.modules.get(name), "default_resolver", None)
        if text is None or resolver is None:
            continue
        if name in _CREATORS:
            creator, creators_text = _CREATORS[name]
            is_foreign = creators_text != text
        else:
            creator, is_foreign = "the test's process", not _has_server_of(resolver, text)
        if is_foreign and _is_called_by(resolver):
            raise rejected(
                instance,
                f"dnspython's default resolver, which {creator} has configured without this "
                f"pod's {RESOLV_CONF}",
                f"create a {name}.Resolver() in the pod",
            )


def _is_called_by(resolver: object) -> bool:
    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()))
    methods = (each for each in frames if each.f_globals.get("__name__") in MODULES)
    return any(each.f_locals.get("self") is resolver for each in methods)


def _has_server_of(resolver: Any, resolv_conf: str) -> bool:
    servers = {getattr(each, "address", each) for each in getattr(resolver, "nameservers", ())}
    return any(str(each) in resolv_conf.split() for each in servers)


@contextlib.contextmanager
def discarding_pods_resolvers() -> Generator[None]:
    """Keep the settings of pods from the test and from later clusters, after the last pod ends."""
    try:
        yield
    finally:
        while _CREATORS:
            name, _ = _CREATORS.popitem()
            if (module := sys.modules.get(name)) is not None:
                vars(module)["default_resolver"] = None  # its initial value
