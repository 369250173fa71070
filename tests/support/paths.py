"""The root of the checkout and the directory of the real programs, for tests that read them."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]
# Where .ci/install-peers unpacks the real programs.
PEERS: Final = Path(
    os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "podwire-test-peers"
)
