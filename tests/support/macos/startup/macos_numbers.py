"""macOS's numbers of signals and of AF_INET6, which calls into the kernel convert back."""

import _signal
import _socket
import os

_SIGNALS = {"BUS": 10, "SYS": 12, "URG": 16, "STOP": 17, "TSTP": 18, "CONT": 19, "CHLD": 20}
_SIGNALS |= {"IO": 23, "USR1": 30, "USR2": 31}
_INET6 = 30


def install() -> None:
    signals = {number: getattr(_signal, f"SIG{name}") for name, number in _SIGNALS.items()}
    vars(_signal).update({f"SIG{name}": number for name, number in _SIGNALS.items()})
    vars(_signal).update(SIGEMT=7, SIGINFO=29)
    for name in ("signal", "getsignal", "raise_signal"):
        _convert_argument(_signal, name, 0, signals)
    for name in ("kill", "killpg"):
        _convert_argument(os, name, 1, signals)
    _renumber_inet6()


def _renumber_inet6() -> None:
    to_linux, from_linux = {_INET6: _socket.AF_INET6}, {_socket.AF_INET6: _INET6}
    _socket.AF_INET6 = _INET6
    for name, position in (("inet_pton", 0), ("inet_ntop", 0), ("getaddrinfo", 2)):
        _convert_argument(_socket, name, position, to_linux)
    lookup = _socket.getaddrinfo
    _socket.getaddrinfo = lambda *args: [
        (from_linux.get(family, family), *rest) for family, *rest in lookup(*args)
    ]
    import socket

    create, real = socket.socket.__init__, _socket.socket.family.__get__

    def initialize(self, family=-1, *args, **options):
        create(self, to_linux.get(family, family), *args, **options)

    socket.socket.__init__ = initialize
    socket.socket.family = property(
        lambda self: socket.AddressFamily(from_linux.get(real(self), real(self)))
    )


def _convert_argument(module, name, position, numbers) -> None:
    function = getattr(module, name)

    def call(*args):
        number = numbers.get(args[position], args[position])
        return function(*args[:position], number, *args[position + 1 :])

    setattr(module, name, call)
