"""Recognizes the stored cluster files that ``podwire kind create cluster`` generated."""

from __future__ import annotations

import re
from typing import Final

from podwire.cluster.spec.request import Request

# How the version without a marker began the file, unless root ran it.
LOCAL_IMAGES: Final = "images: {source: local}\n"


def marker(name: str) -> str:
    """The first line of the cluster file that ``kind create cluster`` stores with a cluster."""
    return f"# Created by 'podwire kind create cluster --name {name}'.\n"


def is_from_kind(name: str, request: Request) -> bool:
    """True if the request alone shows that ``podwire kind`` created the cluster with this name."""
    text = request.text or ""
    return text.startswith(marker(name)) or (
        text.startswith(LOCAL_IMAGES) and looks_generated(name, request)
    )


def looks_generated(name: str, request: Request) -> bool:
    """True for the file of a version of ``podwire kind`` that wrote no marker, without options.

    ``podwire up`` offered the same text for pasting, so this is no proof.
    """
    generated = (
        rf"apiVersion: podwire\.dev/v1alpha1\nkind: Cluster\nname: '?{re.escape(name)}'?\n"
        r"(kubeProxy: \{mode: nftables\}\n)?network: \{.*\}\nserviceCIDR: .*\n"
        rf"(controlPlane: \{{.*\}}\n)?"
        rf"nodes:\n- \{{?name: {re.escape(name)}-(control-plane|worker)\b"
    )
    plain = request._replace(text=None, name=None, changed_nodes=(), policies_by_default=True)
    has_options = plain != Request()
    text = (request.text or "").removeprefix(LOCAL_IMAGES)
    return not has_options and re.match(generated, text) is not None


def takeover_notice(name: str, stored: Request, wanted: Request) -> str:
    """The notice for the user if ``podwire up`` takes a cluster from ``podwire kind``; else ""."""
    if not is_from_kind(name, stored) or is_from_kind(name, wanted):
        return ""
    return (
        "The cluster was created by 'podwire kind', which no longer lists or deletes it, "
        "because it now has another cluster file."
    )
