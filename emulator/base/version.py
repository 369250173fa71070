"""The version of Podwire, which is also that of its messages between processes and machines."""

from __future__ import annotations

from typing import Final

# The same as in pyproject.toml.  The package's metadata is slow to read, and describes what is
# installed now, which need not be the code that this process has loaded.
VERSION: Final = "0.8.0.dev0"
