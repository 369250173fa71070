"""The headers between the API server and a kubelet that sends an HTTP request for it."""

from __future__ import annotations

from typing import Final

# In a request to a webhook: the name that the certificate has to be for, and who may have signed it
# (PEM as Base64 in pieces).
SERVER_NAME: Final = "Podwire-Server-Name"
AUTHORITIES: Final = "Podwire-Authorities"
# In the answer, if the request has not reached its target.
UNREACHED: Final = "Podwire-Unreached"
