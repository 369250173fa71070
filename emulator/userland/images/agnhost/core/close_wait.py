"""The options of the two runners of ``agnhost net``."""

from __future__ import annotations

import json
from typing import Final, NamedTuple


class ServerOptions(NamedTuple):
    """Where to listen, and how long to live after the half-close."""

    LocalAddr: str = ""
    PostFinTimeoutSeconds: int = 0


class ClientOptions(NamedTuple):
    """Whom to connect to, and what to do after the server's half-close."""

    RemoteAddr: str = ""
    TimeoutSeconds: int = 0
    PostFinTimeoutSeconds: int = 0
    LeakConnection: bool = False


SERVER: Final = "nat-closewait-server"
CLIENT: Final = "nat-closewait-client"


def read_options[O: ("ServerOptions", "ClientOptions")](text: str, defaults: O) -> O:
    """Options from JSON; names match in any case, as in Go; raises ValueError."""
    try:
        given = json.loads(text)
    except ValueError as error:
        raise ValueError(f"Invalid options JSON: {error}") from None
    if not isinstance(given, dict):
        raise ValueError(f"Invalid options JSON: expected an object, found {text}")
    names = {name.lower(): name for name in defaults._fields}
    found = {}
    for key, value in given.items():
        name = names.get(key.lower())
        if name is None or value is None:
            continue
        wanted = type(getattr(defaults, name))
        if type(value) is not wanted:
            raise ValueError(
                f"Invalid options JSON: {name} is {json.dumps(value)}, not of type "
                f"{wanted.__name__}"
            )
        found[name] = value
    return defaults._replace(**found)


def shown(options: ServerOptions | ClientOptions) -> str:
    """The options as Go prints a pointer to a struct."""
    words = (str(each).lower() if isinstance(each, bool) else str(each) for each in options)
    return f"&{{{' '.join(words)}}}"
