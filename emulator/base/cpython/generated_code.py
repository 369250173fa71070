"""Keeps what Python would compile from text again at each start.

``.pyc`` files have the code of modules.  But dataclasses, attrs and named tuples write the text of
their methods when a module is imported and compile it each time, as do regular expressions and the
types of a named tuple's fields: a fifth of all imports of a cluster.  ``GeneratedCode`` keeps the
results in a file in the user's cache folder.
The same text always gives the same code, so nothing there can be out of date; a file is only for
one build of Python.
"""

from __future__ import annotations

import contextlib
import functools
import gc
import importlib
import marshal
import re
import sys
import zlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.files.cache_files import cache_folder, write_user_file
from podwire.emulator.base.files.user_files import read_user_file

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path
    from types import CodeType

# A cluster needs 1 MB.  If the file would be larger, it only gets what this process used.
MAX_BYTES: Final = 4 << 20
# Less is not worth a new file: some patterns differ in each process, with the order of sets.
MIN_LEARNT: Final = 16
KIND: Final = "generated-"
_CHECKSUM_BYTES: Final = 4
# What these flags of a regular expression do depends on more than its text.
_NOT_KEPT: Final = re.DEBUG | re.LOCALE
# attrs begins the hash of each class with a number of its own, another one in each process.
_SALT: Final = re.compile(r"(hash\(\(\n +)-?\d+(?=,\n)")


class GeneratedCode:
    """The results that are known, and those that this process had to find itself."""

    def __init__(self, folder: Path | None = None) -> None:
        """``folder`` replaces the user's cache folder."""
        folder = folder or cache_folder()
        key = zlib.crc32(f"{sys.version} {sys.implementation.cache_tag}".encode())
        self.path = None if folder is None else folder / f"{KIND}{key:08x}"
        # Text → marshalled code.  Each use makes a new code object, as compiling does.
        self._code: dict[str, bytes] = {}
        # Types of fields are mostly the same few, and nobody changes or runs their code.
        self._types: dict[str, CodeType] = {}
        # Pattern and flags → the arguments of the function that makes the object.
        self._patterns: dict[tuple[str | bytes, int], tuple[Any, ...]] = {}
        self._used: set[Any] = set()
        self.learnt = 0
        self._is_read = False

    def _read_once(self) -> None:
        """Read the file when the first text comes: whoever has imported all needs none of it."""
        if not self._is_read:
            self._read()

    def _read(self) -> None:
        self._is_read = True
        with contextlib.suppress(OSError, ValueError, EOFError, TypeError):
            if self.path is None:
                return
            data = read_user_file(self.path, MAX_BYTES)
            checksum, data = data[:_CHECKSUM_BYTES], data[_CHECKSUM_BYTES:]
            if zlib.crc32(data).to_bytes(_CHECKSUM_BYTES) == checksum:
                code, patterns = marshal.loads(data)
                self._code = code | self._code
                self._patterns = patterns | self._patterns

    def save(self) -> None:
        """Write the file again if this process learnt enough."""
        if self.path is None or self.learnt < MIN_LEARNT:
            return
        self.learnt = 0
        self._read()  # another process may have learnt more
        data = marshal.dumps((self._code, self._patterns))
        if len(data) >= MAX_BYTES - _CHECKSUM_BYTES:
            code = {text: found for text, found in self._code.items() if text in self._used}
            patterns = {key: found for key, found in self._patterns.items() if key in self._used}
            data = marshal.dumps((code, patterns))
        write_user_file(self.path, zlib.crc32(data).to_bytes(_CHECKSUM_BYTES) + data, KIND)

    @contextlib.contextmanager
    def in_use(self, *, with_attrs: bool = False) -> Iterator[None]:
        """Have the modules that compile text ask here, in the ``with`` block.

        ``with_attrs``: also the library that aiohttp makes its classes with, which is imported.
        """
        import collections
        import dataclasses
        import typing
        from re import _compiler  # type: ignore[attr-defined]

        # These hide the built-in functions from the code of the module.
        dataclasses.exec = self._exec  # type: ignore[attr-defined]
        collections.eval = self._eval  # type: ignore[attr-defined]
        typing.compile = self._compile_type  # type: ignore[attr-defined]
        attrs: Any = None
        if with_attrs:
            with contextlib.suppress(ImportError):
                attrs = importlib.import_module("attr._make")
                attrs.compile = self._compile_file
        compile_pattern = _compiler.compile
        _compiler.compile = self._pattern_compiler(compile_pattern, _compiler)
        try:
            yield
        finally:
            _compiler.compile = compile_pattern
            vars(dataclasses).pop("exec", None)
            vars(collections).pop("eval", None)
            vars(typing).pop("compile", None)
            if attrs is not None:
                vars(attrs).pop("compile", None)

    def _compiled(self, text: str, mode: str, filename: str = "<string>") -> CodeType:
        self._read_once()
        key = f"{mode} {text}" if filename == "<string>" else f"{mode} {filename} {text}"
        self._used.add(key)
        found = self._code.get(key)
        if found is None:
            code: CodeType = compile(text, filename, mode, dont_inherit=True)
            self._code[key] = marshal.dumps(code)
            self.learnt += 1
            return code
        made: CodeType = marshal.loads(found)
        return made

    def _exec(self, text: str, names: dict[str, Any], made: dict[str, Any]) -> None:
        exec(self._compiled(text, "exec"), names, made)

    def _eval(self, text: str, names: dict[str, Any]) -> Any:
        return eval(self._compiled(text, "eval"), names)

    def _compile_type(self, text: str, filename: str, mode: str) -> CodeType:
        found = self._types.get(text)
        if found is None:
            found = self._types[text] = self._compiled(text, mode)
        return found

    def _compile_file(self, text: str, filename: str, mode: str) -> CodeType:
        salt = zlib.crc32(filename.encode())
        return self._compiled(_SALT.sub(f"\\g<1>{salt}", text), mode, filename)

    def _pattern_compiler(
        self, compile_pattern: Callable[..., Any], compiler: Any
    ) -> Callable[..., Any]:
        make = compiler._sre.compile

        def compiled(pattern: Any, flags: int = 0) -> Any:
            if type(pattern) not in (str, bytes) or flags & _NOT_KEPT:
                return compile_pattern(pattern, flags)
            self._read_once()
            key = (pattern, int(flags))
            self._used.add(key)
            found = self._patterns.get(key)
            if found is None:
                real = compiler._sre
                compiler._sre = recorder = _Recorder(real)
                try:
                    made = compile_pattern(pattern, flags)
                finally:
                    compiler._sre = real
                if recorder.arguments:
                    self._patterns[key] = recorder.arguments
                    self.learnt += 1
                return made
            return make(*found)

        return compiled


@functools.cache
def generated_code() -> GeneratedCode:
    """That of this process and of those it forks: only the first one reads the file."""
    return GeneratedCode()


@contextlib.contextmanager
def importing(module: str) -> Iterator[None]:
    """For a block that imports much, unless ``module`` is there already: its objects all stay."""
    if module in sys.modules:
        yield
        return
    gc.disable()
    try:
        with generated_code().in_use():
            yield
    finally:
        gc.freeze()
        gc.enable()
    generated_code().save()


class _Recorder:
    """Stands for the module ``_sre`` and remembers the arguments of its ``compile``."""

    def __init__(self, module: Any) -> None:
        self._module = module
        self.arguments: tuple[Any, ...] = ()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._module, name)

    def compile(self, pattern: Any, flags: int, code: list[int], *groups: Any) -> Any:
        # Some of the numbers are objects with names, which cannot be kept.
        self.arguments = (pattern, int(flags), list(map(int, code)), *groups)
        return self._module.compile(*self.arguments)
