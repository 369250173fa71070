"""Objects that are made immortal."""

from __future__ import annotations

import subprocess
import sys

from tests.support.paths import ROOT

# Prints the pages that a forked process copies when it reads all, before and afterwards.
PROGRAM = """
import gc, os, resource, weakref
from podwire.emulator.base.cpython.immortal import make_all_immortal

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


def test_a_forked_process_reads_them_without_copying_their_pages() -> None:
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    before, after = map(int, done.stdout.split())
    assert before > 800
    assert after < 60
