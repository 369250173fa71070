"""Objects that are made immortal, in each Python that this machine has and that can do it."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

# Prints the pages that a forked process copies when it reads all, before and afterwards.
PROGRAM = """
import gc, os, resource, weakref
from podwire.emulator.cluster.immortal import make_all_immortal
from podwire.emulator.runtime.memory import fill_pools

class Thing:
    pass

texts = {f"{n:0300}": (n + 1000, [f"{n:0200}"]) for n in range(4000)}
functions = [eval(f"lambda: {'x' * 400 + str(n)!r}") for n in range(2000)]
old = Thing()

def copied_pages():
    reader, writer = os.pipe()
    if not os.fork():
        before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
        for key, (number, (text,)) in texts.items():
            pass
        for function in functions:
            constant = function.__code__.co_consts[-1]
        os.write(writer, b"%d" % (resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before))
        os._exit(0)
    os.wait()
    return int(os.read(reader, 99))

before = copied_pages()
assert make_all_immortal() > 20_000
assert make_all_immortal() < 500
fill_pools()
print(before, copied_pages())

# What comes later is freed as ever, also if an immortal object has held it.
old.new = Thing()
old.new.itself = old.new
new = weakref.ref(old.new)
gc.collect()
assert new() is not None
del old.new
gc.collect()
assert new() is None
"""


def python_of(version: str) -> str:
    """This one, one of pyenv, or one on the PATH."""
    if version == "{}.{}".format(*sys.version_info):
        return sys.executable
    pyenv = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"))
    found = [*pyenv.glob(f"versions/{version}.*/bin/python"), shutil.which(f"python{version}")]
    if found[0] is None or subprocess.run([found[0], "-V"], capture_output=True).returncode:
        pytest.skip(f"no Python {version}")
    return str(found[0])


@pytest.mark.parametrize("version", ["3.12", "3.13", "3.14", "3.15"])
def test_a_forked_process_reads_them_without_copying_their_pages(version: str) -> None:
    done = subprocess.run(
        [python_of(version), "-c", PROGRAM], cwd=ROOT, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    before, after = map(int, done.stdout.split())
    assert before > 800
    assert after < 60
