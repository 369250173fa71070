"""The emulator: the network, the imitated programs, the cluster's lifecycle and its interfaces."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec


class _MovedModules:
    """Finds a module of a release before 0.7.0, after all other finders have failed."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """See ``importlib.abc.MetaPathFinder``."""
        if not name.startswith("podwire."):
            return None
        from podwire.old_names import find

        return find(name)


if __name__ == "emulator":  # the directory itself was found, not podwire.emulator
    from podwire.old_names import adopt

    adopt(__name__)
else:
    sys.meta_path.append(_MovedModules)
