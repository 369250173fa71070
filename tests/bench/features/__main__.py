"""Prints the rows whose names match a pattern, or all."""

from __future__ import annotations

import argparse
import fnmatch

from tests.bench.features import table
from tests.bench.features.rows import FEATURES
from tests.bench.trees import tree


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.features")
    parser.add_argument("patterns", nargs="*", metavar="PATTERN", help="such as 'shell.*'")
    names = []
    for pattern in parser.parse_args().patterns or ["*"]:
        if not (matches := fnmatch.filter(FEATURES, pattern)):
            parser.error(f"no row matches {pattern!r} (there are: {', '.join(FEATURES)})")
        names += matches
    with tree() as working:
        print(*table.lines(working, names), sep="\n")


if __name__ == "__main__":
    main()
