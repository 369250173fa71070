"""Issues the keys that only the real control plane needs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from podwire.cluster.state.authority import Authority
from podwire.cluster.state.credentials import ACCOUNT_KEY, KUBELET_CLIENT, MASTERS
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    import datetime
    from pathlib import Path

# The size of kubeadm's key.
ACCOUNT_KEY_BITS: Final = 2048


def write_upstream_keys(directory: Path, now: datetime.datetime) -> None:
    """Write the service account key and the API server's client certificate for kubelets.

    An existing key is kept, so that pods' tokens stay valid.
    """
    if not (directory / ACCOUNT_KEY).exists():
        replace_file(directory / ACCOUNT_KEY, _new_account_key())
    Authority(directory, now).issue(KUBELET_CLIENT, KUBELET_CLIENT, groups=[MASTERS])


def _new_account_key() -> bytes:
    key = rsa.generate_private_key(public_exponent=65537, key_size=ACCOUNT_KEY_BITS)
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )
