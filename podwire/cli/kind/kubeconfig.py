"""Adds clusters to the user's kubeconfig, as kind does, and removes them."""

from __future__ import annotations

import contextlib
import functools
import os
import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import yaml

from podwire.cli.kind.entries import LISTS, is_kubeconfig, split
from podwire.cluster.client.status import fetch_status
from podwire.cluster.spec.plan import API_PORT
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.stored import read_record
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.directory_lock import directory_locked
from podwire.emulator.base.files.output_file import names_descriptor, write_output_file
from podwire.emulator.kube.manifests.writer.documents import write_yaml

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    Document = dict[str, Any]

# Files without content that a rewrite could lose, such as comments.
_EMPTY: Final = (b"", b"{}", b"---", b"null")


def paths(option: str | None) -> list[Path]:
    """The files that kubectl reads: ``--kubeconfig``, those of ``$KUBECONFIG``, or the default."""
    listed = [option] if option else os.environ.get("KUBECONFIG", "").split(os.pathsep)
    found = [Path(each) for each in dict.fromkeys(listed) if each]
    return found or [Path.home() / ".kube" / "config"]


def target(option: str | None) -> Path:
    """The file that gets a new entry: the first of ``paths`` that exists, or else the last."""
    found = paths(option)
    return next((p for p in found if os.path.exists(p) and not os.path.isdir(p)), found[-1])


def check(path: Path, name: str) -> None:
    """Raise PodwireError if ``add`` would reject the file."""
    _reject_foreign(path, _read(path), f"kind-{name}")


def _reject_foreign(path: Path, document: Document, context: str) -> None:
    if foreign := split(document, context)[1]:
        kubectl = f"kubectl --kubeconfig {shlex.quote(str(path))} config"
        problem = (
            f'{path} has entries named "{context}" that Podwire did not write, perhaps for a real '
            "kind cluster; use another cluster name, select another file with --kubeconfig, or "
            "remove them:"
        )
        commands = (f"{kubectl} delete-{LISTS[key]} {context}" for key in foreign)
        raise PodwireError("\n  ".join((problem, *commands)))


def add(path: Path, name: str, source: Path, *, internal: bool = False) -> str:
    """Put a cluster into a kubeconfig and choose it; returns its context's name."""
    context = f"kind-{name}"
    new = _renamed(name, source, internal=internal)

    def change(document: Document) -> None:
        _reject_foreign(path, document, context)
        for key in LISTS:
            entries = list(document.get(key) or ())
            (entry,) = new[key]
            replaced = [entry if each.get("name") == context else each for each in entries]
            document[key] = replaced if entry in replaced else [*entries, entry]
        document["current-context"] = context

    _change(path, change, private=True)
    return context


def remove(files: Iterable[Path], name: str) -> list[Path]:
    """Remove Podwire's entries for a cluster; returns the files that keep others of that name.

    A file that does not change is not written.
    """
    context, errors, documents = f"kind-{name}", [], {}
    for path in files:
        try:
            documents[path] = _read(path)
        except PodwireError as error:
            errors.append(str(error))
    found = {path: split(document, context) for path, document in documents.items()}
    # kubectl merges the files, so the current context may be defined in another one.
    deselect = any(own for own, _ in found.values()) and not any(
        "contexts" in foreign for _, foreign in found.values()
    )
    for path, document in documents.items():
        if found[path][0] or (deselect and document.get("current-context") == context):
            try:
                change = functools.partial(_remove, context=context, deselect=deselect)
                _change(path, change, private=False)
            except PodwireError as error:
                errors.append(str(error))
    if errors:
        raise PodwireError("; ".join(errors))
    return [path for path, (_, foreign) in found.items() if foreign]


def has_entry(files: Iterable[Path], name: str) -> bool:
    """True if one of the files has kind's entry for the cluster, with the cluster's own CA."""

    def authorities(path: Path, entry: str | None) -> list[object]:
        try:
            clusters = _read(path).get("clusters") or ()
        except PodwireError:
            return []
        found = (each.get("cluster") for each in clusters if entry in (None, each.get("name")))
        return [each.get("certificate-authority-data") for each in found if isinstance(each, dict)]

    own = authorities(cluster_directory(name) / "kubeconfig", None)
    return any(ca and ca in own for path in files for ca in authorities(path, f"kind-{name}"))


def text(name: str, source: Path, *, internal: bool) -> str:
    """The kubeconfig of one cluster."""
    document = _renamed(name, source, internal=internal)
    return write_yaml(document)


def _renamed(name: str, source: Path, *, internal: bool) -> Document:
    """The cluster's kubeconfig, with kind's names; ``internal``: as pods and nodes reach it."""
    if not source.exists():
        raise PodwireError(f"cluster {name!r} has no kubeconfig yet: it is still starting")
    document = _read(source)
    context = f"kind-{name}"
    (cluster,), (user,), (entry,) = (document[key] for key in ("clusters", "users", "contexts"))
    cluster["name"] = user["name"] = entry["name"] = document["current-context"] = context
    entry["context"] = {"cluster": context, "user": context}
    if internal:
        import asyncio

        status = asyncio.run(fetch_status(name))
        cluster["cluster"]["server"] = status["controlplane"]["emulated_server"]
    elif server := _published_server(source.parent):
        cluster["cluster"]["server"] = server
    return document


def _published_server(folder: Path) -> str:
    """The URL that the cluster file asked for, by ``apiServerPort``; empty if it did not."""
    record = read_record(folder)
    if record is None:
        return ""
    spec = record.request.spec()
    urls = (
        f"https://{port.host}:{port.real_port}"
        for node in spec.nodes
        for port in node.published
        if (node.ip, port.port) == (spec.control_plane_ip, API_PORT)
    )
    return next(urls, "")


def _remove(document: Document, context: str, *, deselect: bool) -> None:
    for key in split(document, context)[0]:
        document[key] = [each for each in document[key] if each.get("name") != context]
    if deselect and document.get("current-context") == context:
        document["current-context"] = ""


def _has_content(path: Path) -> bool:
    """False for a missing file, a device, a pipe, and a stream such as ``/dev/stdout``."""
    return os.path.isfile(path) and not names_descriptor(path)


def _read(path: Path) -> Document:
    """The file's content, or an empty kubeconfig; raises PodwireError if it is something else."""
    if os.path.isdir(path):
        raise PodwireError(f"{path} is a directory, not a kubeconfig")
    try:
        data = path.read_bytes() if _has_content(path) else b""
        document: Document = yaml.safe_load(data)
    except (OSError, ValueError, RecursionError, yaml.YAMLError) as error:
        raise PodwireError(f"cannot read {path} as a kubeconfig: {error}") from None
    if data.strip() in _EMPTY:
        return {"apiVersion": "v1", "kind": "Config", "preferences": {}}
    if is_kubeconfig(document):
        return document
    raise PodwireError(
        f"{path} is not a kubeconfig; fix it, or select another file with --kubeconfig"
    )


def _change(path: Path, change: Callable[[Document], None], *, private: bool) -> None:
    try:
        with _locked(path):
            document = _read(path)
            change(document)
            write_output_file(path, write_yaml(document).encode(), private=private)
    except OSError as error:
        raise PodwireError(f"cannot update {path}: {error.strerror or error}") from None


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Exclude other commands of ``podwire kind``, by a lock on the file's directory.

    ``FILE.lock`` is not ours to use: kubectl fails while it exists, and removes it.
    """
    if os.path.exists(path) and not _has_content(path):
        yield
        return
    folder = Path(os.path.realpath(path)).parent
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with directory_locked(folder):
        yield
