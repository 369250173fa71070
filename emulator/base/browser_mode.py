"""Whether this interpreter is a browser's, or replays a session as if it were."""

from __future__ import annotations

import sys
from typing import Final

# The option of ``python -X`` with which ``podwire learn replay`` starts its interpreter.
AS_IN_BROWSER: Final = "podwire-as-in-browser"
IN_BROWSER: Final = sys.platform == "emscripten" or AS_IN_BROWSER in sys._xoptions
