"""ValidatingWebhookConfiguration (pkg/registry/admissionregistration)."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.kinds.admissionregistration.webhooks import configuration

KIND: Final = configuration("ValidatingWebhookConfiguration", mutates=False)
