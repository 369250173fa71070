"""The service account in kube-system that the speaker uses."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.metallb.roster import NAME

ACCOUNT: Final = "metallb-speaker"
_READ: Final = ["get", "list", "watch"]
RULES: Final = (
    {"apiGroups": [""], "resources": ["nodes", "services"], "verbs": _READ},
    {"apiGroups": [""], "resources": ["nodes"], "verbs": ["patch"]},
    {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": _READ},
    {"apiGroups": ["metallb.io"], "resources": ["*"], "verbs": _READ},
    {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [NAME], "verbs": _READ},
    {"apiGroups": [""], "resources": ["events"], "verbs": ["create", "patch"]},
)
