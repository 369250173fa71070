"""Downloads the archive of an npm package: with npm if it is installed, and else from its URL.

Only npm knows the user's mirror, credentials and CAs.  If it fails, the public registry is not
tried, because those settings may forbid that.  The caller verifies the content.
"""

from __future__ import annotations

import http.client
import shutil
import subprocess
import tempfile
import urllib.error
import urllib.request
from pathlib import Path
from typing import Final

from podwire.emulator.base.text.printable import printable

REGISTRY: Final = "https://registry.npmjs.org"
# Ten times the largest package.  The hash is checked before unpacking, so it limits that size.
MAX_DOWNLOAD_BYTES: Final = 64 * 1024 * 1024
# How long the registry may be silent.
TIMEOUT_S: Final = 60


class DownloadError(Exception):
    """Why a download failed, and what the user can do."""


def download(name: str, version: str) -> bytes:
    """Return the archive of a package's version; raises DownloadError."""
    if npm := shutil.which("npm"):
        return _pack(npm, f"{name}@{version}")
    return _get(url_of(name, version))


def url_of(name: str, version: str) -> str:
    """Return the URL of a package's archive in the public registry."""
    return f"{REGISTRY}/{name}/-/{name.rpartition('/')[2]}-{version}.tgz"


def _pack(npm: str, package: str) -> bytes:
    """Run ``npm pack`` in the current directory, whose project may have an ``.npmrc``."""
    with tempfile.TemporaryDirectory() as directory:
        options = (f"--pack-destination={directory}", "--loglevel=error", "--no-update-notifier")
        try:
            done = subprocess.run(
                [npm, "pack", package, *options],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                errors="replace",
                check=False,
            )
        except OSError as error:
            raise DownloadError(f"cannot run {npm}: {error.strerror}; reinstall npm") from None
        if done.returncode:
            message = printable(done.stderr.strip(), keep="\n")
            raise DownloadError(f"'npm pack {package}' failed; check npm's settings:\n{message}")
        archive = next(Path(directory).glob("*.tgz"), None)
        if archive is None:
            raise DownloadError(f"'npm pack {package}' saved no archive; use npm 8 or newer")
        return archive.read_bytes()


def _get(url: str) -> bytes:
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT_S) as response:
            data: bytes = response.read(MAX_DOWNLOAD_BYTES + 1)
    except OSError as error:
        if isinstance(error, urllib.error.HTTPError):
            error.close()  # it is also the open response
        reason = printable(str(getattr(error, "reason", error)))
    except http.client.HTTPException, ValueError:
        # Their messages can quote the URL of a proxy, with its password.
        reason = "the response or the proxy's URL is not valid"
    else:
        if len(data) <= MAX_DOWNLOAD_BYTES:
            return data
        reason = f"the response is larger than {MAX_DOWNLOAD_BYTES} bytes"
    raise DownloadError(f"{reason}; to use a mirror, install npm and set its registry in ~/.npmrc")
