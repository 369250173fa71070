"""Records rows on user-mode-linux: all rows of the table, or only new ones, which it appends."""

from __future__ import annotations

import argparse
import random
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from tests.generated.tcp import table
from tests.generated.tcp.rows import Row, random_row
from tests.generated.tcp.table import Recording
from tests.support.paths import ROOT

UML: Final = Path.home() / ".cache/podwire-test-peers/uml"
KERNEL: Final = UML / "usr/bin/linux.uml"
TIMEOUT_S: Final = 600
# The root is the host's, read-only.  Only the directory of the table is writable.
_INIT: Final = """#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount -t proc proc /proc
mount -t hostfs -o {directory} none {directory}
for name in veth sch_netem; do busybox insmod "$(find {modules} -name $name.ko)"; done
cd {root} && {python} -B -m tests.generated.tcp.on_linux {directory}/table.toml
busybox poweroff -f
"""


def _install() -> None:
    """Unpack Debian's package, which needs no root."""
    UML.mkdir(parents=True, exist_ok=True)
    subprocess.run(["apt-get", "download", "user-mode-linux"], cwd=UML, check=True)
    subprocess.run(["dpkg", "-x", max(UML.glob("*.deb")), UML], check=True)


def record(rows: dict[Row, Recording]) -> dict[Row, Recording]:
    """Return the rows with new runs."""
    if not KERNEL.exists():
        _install()
    with tempfile.TemporaryDirectory() as directory:
        file, init = Path(directory, "table.toml"), Path(directory, "init")
        table.save({row: each._replace(runs=[]) for row, each in rows.items()}, file)
        paths = {"directory": directory, "modules": UML / "usr/lib/uml/modules", "root": ROOT}
        paths["python"] = sys.executable
        init.write_text(_INIT.format_map({k: shlex.quote(str(v)) for k, v in paths.items()}))
        init.chmod(0o755)
        options = shlex.split(
            "mem=2G rootfstype=hostfs rootflags=/ ro con=null con0=null,fd:1 quiet"
        )
        command = ["nice", "-n", "-15", KERNEL, *options, f"init={init}", f"uml_dir={directory}"]
        # The halting kernel signals its process group, so timeout(1) gives it one of its own.
        subprocess.run(["timeout", str(TIMEOUT_S), *command], stdin=subprocess.DEVNULL, check=False)
        recorded = table.load(file)
    if not all(each.runs for each in recorded.values()):
        sys.exit("the recording failed; it needs ip, tc and busybox")
    return recorded


def main() -> None:
    """Record the selected rows, and update the table."""
    parser = argparse.ArgumentParser("python -m tests.generated.tcp.record", description=__doc__)
    add = parser.add_argument
    add("--add", type=Row.parse, nargs="+", default=[], metavar="ROW", help="record these rows")
    add("--held-out", type=int, default=0, metavar="N", help="record this many random rows")
    add("--seed", type=int, default=0, help="of the random rows (default: 0)")
    add("--table", type=Path, default=table.PATH, help="the file (default: linux.toml)")
    args = parser.parse_args()
    known = table.load(args.table) if args.table.exists() else {}
    rng = random.Random(args.seed)
    rows = {row: known.get(row, Recording("", [])) for row in args.add}
    rows |= {random_row(rng): Recording("", [], is_held_out=True) for _ in range(args.held_out)}
    table.save(known | record(rows or known), args.table)


if __name__ == "__main__":
    main()
