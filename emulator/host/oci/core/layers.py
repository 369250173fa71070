"""Where the entries of a layer's archive belong (pure).

An archive is untrusted.  Its names may climb out of the layer's directory, and its links may point
outside, so that a later entry would be written elsewhere.  Only the unpacker writes into the
directory, so a tree in memory mirrors it: each entry gets a path with no link on the way.
"""

from __future__ import annotations

import posixpath
from enum import Enum
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.host.oci.core.documents import ImageError

if TYPE_CHECKING:
    import tarfile
    from collections.abc import Callable, Iterable, Iterator

# Linux follows so many links in a path.
MAX_LINKS: Final = 40
# Components of a path.  Python removes a tree recursively; node_modules reaches about 30.
MAX_DEPTH: Final = 256
# Names by which a layer marks deletions from lower layers (OCI's image-spec, layer.md).
WHITEOUT: Final = ".wh."
OPAQUE: Final = ".wh..wh..opq"
# aufs' own entries, which mean nothing to others.
AUFS: Final = ".wh..wh."


class What(Enum):
    """What a step does at its path."""

    # Remove what an earlier entry has created.
    REMOVE = "removal"
    FOLDER = "directory"
    FILE = "file"
    LINK = "symbolic link"
    HARD_LINK = "hard link"
    FIFO = "fifo"
    # Hide what lower layers have at this path.
    GONE = "whiteout"
    # Hide what lower layers have in this directory.
    OPAQUE = "opaque directory"


class Step(NamedTuple):
    """``path`` is relative to the layer's directory; ``target`` is that of a hard link."""

    what: What
    path: str
    target: str = ""


class _Folder:
    """A directory; ``member`` is None while only the paths of other entries imply it."""

    __slots__ = ("children", "member")

    def __init__(self) -> None:
        self.children: dict[str, _Node] = {}
        self.member: tarfile.TarInfo | None = None


# A string is the target of a symbolic link.
type _Node = _Folder | str | What
type _Path = tuple[str, ...]


class LayerTree:
    """Places the entries of one archive, in time that is linear in their number."""

    def __init__(self) -> None:
        self._root = _Folder()
        # Whiteouts never hide entries of their own layer, in any order, so they are applied last.
        self._gone: set[_Path] = set()
        self._opaque: set[_Path] = set()

    def place(self, member: tarfile.TarInfo) -> list[Step]:
        """Return the steps that create an entry; raises ImageError if it leaves the layer."""
        path = self._resolve(member.name)
        if not path:
            if not member.isdir():
                raise ImageError("the layer replaces its root with a file or link")
            return []
        if path[-1].startswith(WHITEOUT):
            self._note_whiteout(path, member.name)
            return []
        what, node, target = self._describe(member, path)
        steps: list[Step] = []
        text, old = "/".join(path), self._find(path)
        if isinstance(old, _Folder) and member.isdir():
            old.member = member
            return steps
        if old is not None:
            del self._folder(path[:-1], steps).children[path[-1]]
            steps.append(Step(What.REMOVE, text))
        if what is not None:
            self._folder(path[:-1], steps).children[path[-1]] = node
            steps.append(Step(what, text, target))
        return steps

    def whiteouts(self, lower_names: Callable[[], Iterable[str]]) -> list[Step]:
        """Return the steps that hide files of lower layers; call it after the last entry.

        ``lower_names`` lists the root of the lower layers: overlayfs has no opaque root.
        """
        if () in self._opaque:
            self._gone, self._opaque = {(name,) for name in lower_names()}, set()
        steps: list[Step] = []
        hidden = self._gone | self._opaque
        for path in sorted(hidden):
            above = (path[:length] for length in range(1, len(path)))
            if any(each in hidden or self._is_file(each) for each in above) or self._is_file(path):
                continue  # nothing of lower layers is visible there anyway
            if self._find(path) is None and path in self._gone:
                self._folder(path[:-1], steps).children[path[-1]] = What.GONE
                steps.append(Step(What.GONE, "/".join(path)))
            else:
                self._folder(path, steps)
                steps.append(Step(What.OPAQUE, "/".join(path)))
        return steps

    def folders(self) -> Iterator[tuple[str, tarfile.TarInfo | None]]:
        """Yield the directories below the root, each with its entry if the archive lists it."""
        waiting = [("", self._root)]
        while waiting:
            path, folder = waiting.pop()
            for name, child in folder.children.items():
                if isinstance(child, _Folder):
                    yield path + name, child.member
                    waiting.append((f"{path}{name}/", child))

    def _note_whiteout(self, path: _Path, written: str) -> None:
        name = path[-1]
        if name == OPAQUE:
            self._opaque.add(path[:-1])
        elif not name.startswith(AUFS):
            hidden = name.removeprefix(WHITEOUT)
            if hidden in ("", ".", ".."):
                raise ImageError(f"the layer has an entry with an invalid name: {written!r}")
            self._gone.add((*path[:-1], hidden))

    def _describe(self, member: tarfile.TarInfo, path: _Path) -> tuple[What | None, _Node, str]:
        """Return an entry's step, its node in the tree, and the target if it is a hard link."""
        if member.isdir():
            folder = _Folder()
            folder.member = member
            return What.FOLDER, folder, ""
        if member.issym():
            return What.LINK, member.linkname, ""
        if member.islnk():
            target = self._resolve(member.linkname)
            node = self._find(target)
            if node is None or isinstance(node, _Folder) or target[: len(path)] == path:
                raise ImageError(
                    f"the layer has a hard link {member.name!r} to {member.linkname!r}, which is "
                    "not another file of this layer"
                )
            return What.HARD_LINK, node, "/".join(target)
        if member.isreg():
            return What.FILE, What.FILE, ""
        # Only root can create devices; every container gets its own /dev.
        return What.FIFO if member.isfifo() else None, What.FILE, ""

    def _find(self, path: _Path) -> _Node | None:
        node: _Node | None = self._root
        for part in path:
            node = node.children.get(part) if isinstance(node, _Folder) else None
        return node

    def _is_file(self, path: _Path) -> bool:
        node = self._find(path)
        return node is not None and not isinstance(node, _Folder)

    def _folder(self, path: _Path, steps: list[Step]) -> _Folder:
        """Return a directory, and add the steps that create it and its parents if necessary."""
        folder = self._root
        for length, part in enumerate(path, 1):
            child = folder.children.get(part)
            if child is None:
                child = folder.children[part] = _Folder()
                steps.append(Step(What.FOLDER, "/".join(path[:length])))
            if not isinstance(child, _Folder):
                raise ImageError(f"the layer has an entry below a file: {'/'.join(path)!r}")
            folder = child
        return folder

    def _resolve(self, name: str) -> _Path:
        """Return the path of an entry, with the links on the way followed as in a container."""
        clean = posixpath.normpath(name.lstrip("/"))
        if clean == ".." or clean.startswith("../") or "\0" in clean:
            raise ImageError(f"the layer has an entry outside its root: {name!r}")
        if clean == ".":
            return ()
        *waiting, last = clean.split("/")
        waiting.reverse()
        found: list[tuple[str, _Node | None]] = []
        followed = 0
        while waiting:
            part = waiting.pop()
            if part in ("", "."):
                continue
            if part == "..":
                del found[-1:]  # above the root is the root
                continue
            parent = found[-1][1] if found else self._root
            node = parent.children.get(part) if isinstance(parent, _Folder) else None
            if not isinstance(node, str):
                found.append((part, node))
                continue
            followed += 1
            if followed > MAX_LINKS:
                raise ImageError(f"the layer has too many links in the path to {name!r}")
            if node.startswith("/"):
                found.clear()
            waiting += reversed(node.split("/"))
        if len(found) >= MAX_DEPTH:
            raise ImageError(f"the layer nests more than {MAX_DEPTH} directories: {name[:80]!r}")
        return (*(part for part, _ in found), last)
