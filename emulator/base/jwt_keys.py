"""Prepares keys for every supported version of PyJWT."""

from __future__ import annotations

from typing import Any

import jwt


def bound_key(jws: jwt.PyJWS, key: object, method: str) -> Any:
    """Return what ``jws`` takes as the key of a signing method.

    PyJWT 2.16 introduces ``Key``, and deprecates the plain keys that earlier versions require.
    """
    key_type = getattr(jwt, "Key", None)
    return key if key_type is None else key_type.load(key, method, jws=jws)
