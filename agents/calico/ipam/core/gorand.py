"""Go's math/rand: the additive lagged Fibonacci source and big.Int.Rand (pure).

Calico picks the first block that a host tries with this generator, seeded from the host's name.
Reproducing it makes a node try the same block as in a real cluster (``order.py``).

The source is x[k] = x[k-607] + x[k-273] mod 2**64.  ``Seed`` fills its 607
words from a small generator (x' = 48271 x mod 2**31-1) and XORs each with a constant: the state of
the same recurrence, filled in the same way from seed 1, after 7.8e12 steps.  That state is linear
in the first 607 values: its coefficients are X**7.8e12 mod X**607 - X**334 - 1 over Z/2**64, which
43 squarings give.  Only the words that a caller reaches are computed.
Source: Go's math/rand/rng.go and gen_cooked.go (what they compute), math/big Int.Rand.
"""

from __future__ import annotations

import functools
from typing import Final

_LENGTH: Final = 607
_TAP: Final = 273
_FEED: Final = _LENGTH - _TAP
_STEPS: Final = 7_800_000_000_000
_MULTIPLIER: Final = 48271
_MODULUS: Final = (1 << 31) - 1
_MASK: Final = (1 << 64) - 1
# Steps of the small generator before the first word is filled.
_WARM_UP: Final = 20
# A slot of a packed polynomial holds a sum of 607 products of 64-bit numbers.
_SLOT: Final = 144

# ``compute_constant`` for the first 16 draws, which nearly always choose a block.  Computing any
# constant takes 60 ms.
# fmt: off
USUAL_CONSTANTS: Final = {
    318: 0x8B821C0B10054C75, 319: 0xC444CF11F9840608, 320: 0x2536B7A7602F6B4D,
    321: 0x331786D5A126F97F, 322: 0xC9A9CD708372DB93, 323: 0xD7E75A07542451DA,
    324: 0xA4E5A10D28659104, 325: 0x9024EBCBF8B8E6AF, 326: 0x08137C3380F32523,
    327: 0x32A31118A95E425F, 328: 0xBD640B6140802B1E, 329: 0x967E3CD0F12B1C5F,
    330: 0x031089E87FBAB9A7, 331: 0xF11BFBB3BA3E0841, 332: 0x3B7FC3AD0D1CD36B,
    333: 0xBFB2F4D968B759C3, 591: 0x980AAB2FFF6BC784, 592: 0x395C6750AA42E65E,
    593: 0x287FEA4C9695F3F4, 594: 0x9516361749F6428A, 595: 0xC977D592999F2194,
    596: 0xC45166D9F6935FF8, 597: 0xA7F503A28F431CA9, 598: 0x51D3A3C351BE10EC,
    599: 0xF579E080162896E9, 600: 0xE5B5E9385B202824, 601: 0xFBBA1E4A59B0C60C,
    602: 0xA8DE655829AAB207, 603: 0xE1DE048DC78B382E, 604: 0x74535A96CC7ADFD7,
    605: 0x7E57A19B735EF03B, 606: 0x39A00A3A31C025C6,
}
# fmt: on


class GoSource:
    """``rand.New(rand.NewSource(seed))``; words are computed when they are drawn."""

    def __init__(self, seed: int) -> None:
        self._seed = seed % _MODULUS or 89482311
        # Word of each index as far as it is known; the state is updated in place, as Go's.
        self._words: dict[int, int] = {}
        self._tap = 0
        self._feed = _FEED

    def uint64(self) -> int:
        """The next word of the recurrence."""
        self._tap = (self._tap - 1) % _LENGTH
        self._feed = (self._feed - 1) % _LENGTH
        word = (self._word(self._feed) + self._word(self._tap)) & _MASK
        self._words[self._feed] = word
        return word

    def int63(self) -> int:
        """A number of 63 bits."""
        return self.uint64() & (_MASK >> 1)

    def uint32(self) -> int:
        """A number of 32 bits."""
        return self.int63() >> 31

    def below(self, limit: int) -> int:
        """big.Int.Rand on a 64-bit machine: a number 0 … ``limit`` - 1; 0 for limit 0."""
        if limit <= 0:
            return 0
        bits = limit.bit_length()
        words = (bits + 63) // 64
        top = (1 << (bits % 64 or 64)) - 1
        while True:
            value = 0
            for index in range(words):
                word = self.uint32() | self.uint32() << 32
                if index == words - 1:
                    word &= top
                value |= word << (64 * index)
            if value < limit:
                return value

    def _word(self, index: int) -> int:
        word = self._words.get(index)
        if word is None:
            constant = USUAL_CONSTANTS.get(index) or compute_constant(index)
            word = self._words[index] = _filled(self._seed, index, 40, 20) ^ constant
        return word


def _filled(seed: int, index: int, first_shift: int, second_shift: int) -> int:
    """The word ``Seed`` makes of three successive values of the small generator."""
    x = seed * pow(_MULTIPLIER, _WARM_UP + 3 * index + 1, _MODULUS) % _MODULUS
    word = x << first_shift
    x = x * _MULTIPLIER % _MODULUS
    word ^= x << second_shift
    x = x * _MULTIPLIER % _MODULUS
    return (word ^ x) & _MASK


@functools.cache
def compute_constant(index: int) -> int:
    """The constant of one index: the recurrence from seed 1 after 7.8e12 steps."""
    # Index i holds the last value written to it: that of the step j with 334 - j = i mod 607.
    # The final state's values are numbers _STEPS … _STEPS + 606 of the sequence, oldest first.
    start = (_FEED - index - _STEPS - 1) % _LENGTH
    coefficients, values = _coefficients(), _first_values()
    return (
        sum(map(int.__mul__, coefficients, values[start : start + _LENGTH], strict=False)) & _MASK
    )


@functools.cache
def _first_values() -> tuple[int, ...]:
    """Twice the length of the sequence from seed 1, oldest first."""
    values = [_filled(1, (_FEED - (n - _LENGTH + 1)) % _LENGTH, 20, 10) for n in range(_LENGTH)]
    for n in range(_LENGTH, 2 * _LENGTH):
        values.append((values[n - _LENGTH] + values[n - _TAP]) & _MASK)
    return tuple(values)


@functools.cache
def _coefficients() -> tuple[int, ...]:
    """X**_STEPS mod X**607 - X**334 - 1 over Z/2**64, lowest power first."""
    result = [1] + [0] * (_LENGTH - 1)
    for bit in f"{_STEPS:b}":
        result = _reduced(_squared(result))
        if bit == "1":
            result = _reduced([0, *result])
    return tuple(result)


def _squared(polynomial: list[int]) -> list[int]:
    """One multiplication of integers does it: each coefficient in a separate slot."""
    width = _SLOT // 8
    packed = int.from_bytes(b"".join(c.to_bytes(width, "little") for c in polynomial), "little")
    square = (packed * packed).to_bytes(width * 2 * len(polynomial), "little")
    return [
        int.from_bytes(square[at : at + 8], "little")
        for at in range(0, width * (2 * len(polynomial) - 1), width)
    ]


def _reduced(polynomial: list[int]) -> list[int]:
    """Replace X**(607+k) by X**(334+k) + X**k, highest first."""
    for power in range(len(polynomial) - 1, _LENGTH - 1, -1):
        high = polynomial[power]
        polynomial[power - _LENGTH] += high
        polynomial[power - _TAP] += high
    return [c & _MASK for c in polynomial[:_LENGTH]]
