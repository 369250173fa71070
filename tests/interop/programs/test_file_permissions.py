"""Generated commands of several users have the same effect on emulated files as on Linux.

Each command runs in the real BusyBox, or in dash with coreutils, as another user in a temporary
directory.  After each, the exit status and the mode, owner and content of all files must agree.
``--hypothesis-profile long`` searches with many more examples.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import stat
import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.userland.permissions import ROOT, Identity
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import place

if TYPE_CHECKING:
    from collections.abc import Iterator

    Strings = st.SearchStrategy[str]
    Tree = dict[str, tuple[str, int, int, bytes]]

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can run commands as other users"),
    pytest.mark.skipif(
        not all(map(shutil.which, ("busybox", "dash", "setpriv"))),
        reason="needs busybox, dash and setpriv",
    ),
]

ALICE = Identity(61000, (61000, 62000), frozenset())
BOB = Identity(61001, (62000,), frozenset())
LIMITED_ROOTS = [Identity(capabilities=frozenset(names)) for names in ((), ("CHOWN",), ("FOWNER",))]
# "s" is setgid and "t" is sticky; all directories have a file "f" of root.
SETUP = (
    "chmod 777 .; mkdir d s t r; chmod 777 d; chgrp 62000 s; chmod 2775 s; chmod 1777 t; "
    "for each in . d s t r; do echo 'echo ran' > $each/f; done; chmod 666 d/f; chmod 750 s/f"
)


def choice(words: str) -> Strings:
    return st.sampled_from(words.split())


def filled(template: str, *parts: Strings) -> Strings:
    return st.tuples(*parts).map(lambda values: template % values)


DIRECTORIES = choice("d s t r d/n t/n s/n")
FILES = choice("f g d/f d/g s/f s/g t/f t/g r/f r/g d/n/f t/n/f")
TWO_FILES = st.lists(FILES, min_size=2, max_size=2, unique=True).map(" ".join)
PATHS = FILES | DIRECTORIES
SYMBOLIC = filled("%s%s%s", choice("u g o a ug go"), choice("+ - ="), choice("r w x rw rx rwx"))
MODES = SYMBOLIC | choice("0 400 600 640 444 666 700 711 733 755 770 777 1777 +x a+X g=u g+s +t")
UMASKS = choice("022 022 077 027 002 0 222 277 u=rwx,g=rx,o= go-r a+w")
COMMANDS = st.one_of(
    filled("echo 'echo new' %s %s", choice("> >>"), FILES),
    filled("echo 'echo tee' | tee %s", FILES),
    filled("%s %s", choice("cat touch"), FILES),
    filled("cat < %s", FILES),
    filled("./%s", FILES),
    filled("rm -f %s", FILES),
    filled("%s %s", choice("mkdir rmdir cd"), DIRECTORIES),
    filled("mkdir -m %s %s", choice("700 777 500"), DIRECTORIES),
    filled("rm -rf %s", DIRECTORIES),
    filled("chmod %s %s", MODES, PATHS),
    filled("chmod %s %s", MODES, PATHS),
    filled("chown %s %s", choice("61000 61001 0 :62000 :61000 61000:62000"), PATHS),
    filled("%s %s", st.sampled_from(["cp", "cp -f", "mv -f"]), TWO_FILES),
    filled("test %s %s", choice("-r -w -x -e -d -f -k -g -O"), PATHS),
    st.just("umask"),
)
STEPS = st.lists(
    st.tuples(
        st.sampled_from([ALICE, ALICE, ALICE, BOB, BOB, ROOT, *LIMITED_ROOTS]),
        filled("umask %s; %s", UMASKS, COMMANDS),
    ),
    min_size=10,
    max_size=25,
)


@pytest.fixture(scope="module")
def base() -> Iterator[Path]:
    """A directory that other users can reach, unlike ``tmp_path``, with BusyBox's commands."""
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o755)
        Path(name, "busybox").mkdir()
        subprocess.run(["busybox", "--install", "-s", f"{name}/busybox"], check=True)
        yield Path(name)


def run_real(base: Path, top: Path, style: str, user: Identity, script: str) -> tuple[bool, str]:
    capabilities = "".join(f",+{name.lower()}" for name in user.capabilities)
    switch = [
        *(str(shutil.which("setpriv")), f"--reuid={user.uid}", f"--regid={user.groups[0]}"),
        *(f"--groups={','.join(map(str, user.groups))}", f"--bounding-set=-all{capabilities}"),
    ]
    done = subprocess.run(
        [*switch, "--inh-caps=-all", "sh" if style == "busybox" else "dash", "-c", script],
        cwd=top,
        env={"PATH": f"{base}/busybox" if style == "busybox" else os.defpath},
        umask=0o022,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode == 0, done.stdout


def real_tree(top: Path) -> Tree:
    tree = {}
    for path in top.rglob("*"):
        found, data = path.stat(), b"" if path.is_dir() else path.read_bytes()
        mode = stat.filemode(found.st_mode)[1:]
        tree[f"/{path.relative_to(top)}"] = (mode, found.st_uid, found.st_gid, data)
    return tree


async def run_emulated(
    files: MemoryFiles, style: str, user: Identity, script: str
) -> tuple[bool, str]:
    ctx = replace(place(files.as_user(user)), style=style, uid=user.uid, groups=user.groups)
    status = await run_command(ctx, ["sh", "-c", script])
    return status == 0, ctx.stdout.text  # type: ignore[attr-defined]


def emulated_tree(files: MemoryFiles, directory: str = "") -> Tree:
    tree: Tree = {}
    for name in files.listdir(directory or "/"):
        path = f"{directory}/{name}"
        data = b"" if files.is_dir(path) else files.read(path)
        tree[path] = (stat.filemode(files.mode_of(path))[1:], *files.owner_of(path), data)
        if files.is_dir(path):
            tree |= emulated_tree(files, path)
    return tree


@pytest.mark.parametrize("style", ["gnu", "busybox"])
@settings(max_examples=max(5, settings().max_examples // 5))
@given(steps=STEPS)
def test_commands_of_several_users_act_as_on_linux(
    base: Path, style: str, steps: list[tuple[Identity, str]]
) -> None:
    async def compare(top: Path) -> None:
        files = MemoryFiles(lambda: 1.0)
        for user, script in [(ROOT, SETUP), *steps]:
            expected = run_real(base, top, style, user, script)
            assert await run_emulated(files, style, user, script) == expected, (user, script)
            assert emulated_tree(files) == real_tree(top), (user, script)

    with tempfile.TemporaryDirectory(dir=base) as top:
        asyncio.run(compare(Path(top)))
