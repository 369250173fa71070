"""Whether this Python has TLS and the libraries for certificates; a browser's has neither.

Without them, a cluster's certificates are empty files, and its API is served over plain HTTP.
"""

from __future__ import annotations

import sys
from typing import Final

HAS_TLS: Final = sys.platform != "emscripten"
# The scheme of the API server and the kubelets.
SCHEME: Final = "https" if HAS_TLS else "http"
NO_TLS: Final = "TLS is not available in the browser"
