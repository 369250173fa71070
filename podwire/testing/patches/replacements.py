"""The attributes that hooks have replaced, which other libraries may set too."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython import redirects

if TYPE_CHECKING:
    import contextlib

_INHERITED: Final = object()


@dataclass(frozen=True, eq=False)
class _Replacement:
    owner: Any
    name: str
    value: object
    # The owner's own value before, or ``_INHERITED``, and the value that a lookup found then.
    saved: object
    original: object

    @property
    def current(self) -> object:
        return vars(self.owner).get(self.name, _INHERITED)


# In the order of their installation; at most one for each hook that is in place.
_ACTIVE: Final[dict[_Replacement, None]] = {}


def replace(owner: Any, name: str, value: object, undo: contextlib.ExitStack) -> None:
    """Set an attribute until ``undo`` is closed."""
    saved = vars(owner).get(name, _INHERITED)
    replacement = _Replacement(owner, name, value, saved, getattr(owner, name))
    redirects.set_attribute(owner, name, value)
    _ACTIVE[replacement] = None
    undo.callback(_restore, replacement)


def _restore(replacement: _Replacement) -> None:
    del _ACTIVE[replacement]
    if replacement.current is not replacement.value:  # other code has replaced it since
        return
    if replacement.saved is _INHERITED:
        delattr(replacement.owner, replacement.name)
    else:
        redirects.set_attribute(replacement.owner, replacement.name, replacement.saved)


def reinstate() -> None:
    """Put back each hook whose attribute again has the value that the hook wraps.

    Any other value is another library's substitute, which the hook would bypass.
    """
    for each in tuple(_ACTIVE):
        current = each.current
        # Another thread may have removed the hook in the meantime.
        if (current is each.saved or current is each.original) and each in _ACTIVE:
            redirects.set_attribute(each.owner, each.name, each.value)


def is_displaced(owner: object, name: str) -> bool:
    """Return whether an attribute should have a hook, but other code has set it since."""
    own = [each for each in tuple(_ACTIVE) if each.owner is owner and each.name == name]
    return bool(own) and own[-1].current is not own[-1].value
