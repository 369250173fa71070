"""Go's encoding/gob, as far as the mesh uses it: numbers, strings, bytes, slices, maps and structs.

A stream is a sequence of messages.  Some define a type by its structure, the others have a value::

    data = encode((STRING, "topology"), (UINT, 0x99))
    decoder = Decoder(data)
    channel, sender = decoder.read(STRING), decoder.read(UINT)

Reader and writer need not have the same types: fields of structs are matched by name, those that
only one side knows are skipped, and absent ones have Go's zero value.
"""

from podwire.agents.weave.core.gob.cursor import GobError
from podwire.agents.weave.core.gob.stream import Decoder, encode
from podwire.agents.weave.core.gob.types import (
    BOOL,
    INT,
    OCTETS,
    STRING,
    UINT,
    GobType,
    Map,
    Pointer,
    Slice,
    Struct,
    unsigned,
)

__all__ = [
    "BOOL",
    "INT",
    "OCTETS",
    "STRING",
    "UINT",
    "Decoder",
    "GobError",
    "GobType",
    "Map",
    "Pointer",
    "Slice",
    "Struct",
    "encode",
    "unsigned",
]
