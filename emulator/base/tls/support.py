"""Whether this Python has TLS and the libraries for certificates; a browser's has neither.

Without them, a cluster's certificates are empty files, and its API is served over plain HTTP.
"""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.browser_mode import IN_BROWSER

HAS_TLS: Final = not IN_BROWSER
# The scheme of the API server and the kubelets.
SCHEME: Final = "https" if HAS_TLS else "http"
NO_TLS: Final = "TLS is not available in the browser"
