"""Where Podwire is installed, for the interpreters that it starts."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

# The entry of ``sys.path`` that contains the package.  An import of ``podwire`` would make this
# layer depend on the whole public API.
IMPORT_ROOT: Final = str(Path(str(sys.modules["podwire"].__file__)).parent.parent)
