"""Writes a site's ``runtime/``: Pyodide, Podwire and its pure dependencies.

All but the scripts are in one compressed archive, so that the download is small on any server.  The
archive is a line of JSON with each file's path and size, followed by the files; ``python.js`` reads
it.
"""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import io
import json
import re
import shutil
import zipfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.apps.learn.site import bytecode, checked_file, npm, sources, wasm_fuel

if TYPE_CHECKING:
    from collections.abc import Callable

_HERE: Final = Path(__file__).parent
# Some servers send ``.mjs`` with a type that browsers reject.
_SCRIPTS: Final = {
    "pyodide.js": ("pyodide", "pyodide.mjs"),
    "pyodide.asm.js": ("pyodide", "pyodide.asm.mjs"),
    "re2js.js": ("re2js", "build/index.js"),
    "jq-wasm.js": ("jq-wasm", "dist/chunk-OUKQZV2W.mjs"),
}
_STDLIB: Final = "python_stdlib.zip"
_UNUSED_STDLIB: Final = re.compile(
    r"(_pydatetime|_pyio|_pyrepl|bdb|configparser|doctest|imaplib|mailbox|multiprocessing|optparse"
    r"|pdb|pickletools|plistlib|poplib|pstats|pydoc|smtplib|sqlite3|trace|unittest|xml|xmlrpc)[./]"
    r"|(_markupbase|cProfile|cmd|code|compileall|filecmp|fileinput|modulefinder|profile|pyclbr"
    r"|shelve|symtable|tabnanny|wave|zipapp)\."
    r"|(asyncio/(__main__|tools)|html/parser|logging/(config|handlers)|urllib/robotparser)\."
)
_WASM: Final = "pyodide.asm.wasm"
# Pyodide's package has no license file.
_PYODIDE_NOTICE: Final = """Pyodide is subject to the Mozilla Public License 2.0
(https://mozilla.org/MPL/2.0/).  Its source code is at https://github.com/pyodide/pyodide.

It contains Python, Copyright (c) 2001 Python Software Foundation; All Rights Reserved, with the
libraries that Python includes.  Their licenses are at https://docs.python.org/3/license.html.  The
standard library is included in part, and may be compiled to bytecode.

It also contains Emscripten's runtime and musl, both under the MIT license
(https://github.com/emscripten-core/emscripten/blob/main/LICENSE).
"""
# The package has only the license of its JavaScript.
_JQ_NOTICE: Final = """
It contains jq, Copyright (C) 2012 Stephen Dolan, under the MIT license, with the libraries that jq
includes (https://github.com/jqlang/jq/blob/master/COPYING), and Oniguruma, Copyright (c) K.Kosako,
under the two-clause BSD license (https://github.com/kkos/oniguruma/blob/master/COPYING).  Podwire
has added a counter of function calls to the binary.
"""


def write_runtime(directory: Path, report: Callable[[str], None]) -> None:
    """Replace ``directory/runtime``; raises PodwireError, or OSError if it cannot be written."""
    packages = {name: npm.fetch(name) for name in ("pyodide", "re2js", "jq-wasm")}
    files, licenses = sources.collect()
    files["jq.wasm"] = wasm_fuel.with_fuel(
        (packages["jq-wasm"] / "dist/build/jq.wasm").read_bytes()
    )
    archive = _cached_archive(packages["pyodide"], files, report)
    licenses[f"Pyodide {npm.PINS['pyodide'].version}"] = _PYODIDE_NOTICE
    licenses[f"RE2JS {npm.PINS['re2js'].version}"] = (packages["re2js"] / "LICENSE").read_text()
    jq_license = (packages["jq-wasm"] / "LICENSE").read_text()
    licenses[f"jq-wasm {npm.PINS['jq-wasm'].version}"] = jq_license + _JQ_NOTICE

    runtime = directory / "runtime"
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(runtime)
    runtime.mkdir(parents=True)
    for name, (package, path) in _SCRIPTS.items():
        shutil.copyfile(packages[package] / path, runtime / name)
    for name in ("python.js", "jq.js"):
        shutil.copyfile(_HERE / name, runtime / name)
    # The name changes with the content, so that no browser uses an earlier export's archive.  With
    # ``.gz``, some servers would have the browser decompress it.
    name = f"podwire-{hashlib.sha256(archive).hexdigest()[:16]}.bin"
    (runtime / name).write_bytes(archive)
    lock = json.loads((packages["pyodide"] / "pyodide-lock.json").read_bytes()) | {"packages": {}}
    manifest = {"archive": name, "bytes": len(archive), "lock": lock}
    (runtime / "manifest.json").write_text(json.dumps(manifest))
    text = "\n\n".join(f"==== {name} ====\n\n{text}" for name, text in sorted(licenses.items()))
    (runtime / "LICENSES.txt").write_text(text, encoding="utf-8")


def _cached_archive(pyodide: Path, files: dict[str, bytes], report: Callable[[str], None]) -> bytes:
    """Return the archive; the cache keeps the last one that has bytecode."""
    cache = npm.cache_directory() / "archive"
    key = hashlib.sha256(npm.PINS["pyodide"].integrity.encode() + Path(__file__).read_bytes())
    key.update(bytecode.COMPILER.read_bytes() + _pack(files))
    if (cached := checked_file.read(cache)).startswith(key.digest()):
        return cached[key.digest_size :]
    with zipfile.ZipFile(pyodide / _STDLIB) as original:
        names = (name for name in original.namelist() if not _UNUSED_STDLIB.match(name))
        stdlib = {name: original.read(name) for name in names}
    is_compiled = bytecode.compile_in_place([stdlib, files], pyodide, report)
    # The archive's own compression works better on files that are only stored.
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as stored:
        for name, data in sorted(stdlib.items()):
            stored.writestr(zipfile.ZipInfo(name), data)
    files |= {_STDLIB: buffer.getvalue(), _WASM: (pyodide / _WASM).read_bytes()}
    archive = gzip.compress(_pack(files), compresslevel=7, mtime=0)
    if is_compiled:
        checked_file.write(cache, key.digest() + archive)
    return archive


def _pack(files: dict[str, bytes]) -> bytes:
    names = sorted(files)
    index = json.dumps([(name, len(files[name])) for name in names])
    return b"".join((index.encode(), b"\n", *(files[name] for name in names)))
