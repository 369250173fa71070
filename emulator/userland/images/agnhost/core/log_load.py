"""The lines of logs-generator."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import random

_METHODS: Final = ("GET", "POST", "PUT")
_NAMESPACES: Final = ("kube-system", "default", "ns")
# What apimachinery makes random names of.
_LETTERS: Final = "bcdfghjklmnpqrstvwxz2456789"


def load_line(number: int, rng: random.Random) -> str:
    """A line like an API server's, which begins with its number."""
    pod = "".join(rng.choices(_LETTERS, k=rng.randrange(3, 5)))
    url = f"/api/v1/namespaces/{rng.choice(_NAMESPACES)}/pods/{pod}"
    return f"{number} {rng.choice(_METHODS)} {url} {rng.randrange(200, 600)}"
