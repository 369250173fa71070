"""A value class behaves like the frozen dataclass that it replaces."""

from __future__ import annotations

import copy
from dataclasses import dataclass, field, replace
from typing import Any

from podwire.emulator.base.values import value_class


def samples(decorator: Any) -> list[Any]:
    @decorator
    class Empty:
        pass

    @decorator
    class Port:
        number: int

    @decorator
    class OtherPort(Port):
        pass

    @decorator
    class Listener(Port):
        host: str = "a"
        secret: str = field(default="", repr=False, compare=False)
        peers: list[object] = field(default_factory=list, hash=False)

    @decorator
    class Parity:
        number: int

        def __eq__(self, other: object) -> bool:
            return isinstance(other, Parity) and self.number % 2 == other.number % 2

        def __repr__(self) -> str:
            return "parity"

    listener, cyclic = Listener(1, secret="x"), Listener(2)
    cyclic.peers.append(cyclic)
    return [
        *(Empty(), Empty(), Port(1), Port(1), Port(2), OtherPort(1), (1,), Parity(1), Parity(3)),
        *(listener, copy.deepcopy(listener), replace(listener, host="b"), cyclic),
        *(Listener(1), Listener(1, peers=[2])),
    ]


def behavior(values: list[Any]) -> list[object]:
    return [
        (repr(each), hash(each), hasattr(each, "__dict__"), [each == other for other in values])
        for each in values
    ]


def test_equality_hashes_and_texts_are_those_of_a_frozen_dataclass() -> None:
    assert behavior(samples(value_class)) == behavior(samples(dataclass(frozen=True, slots=True)))
