"""The shell of ``podwire join``, whose kubectl reaches the API server's emulated address."""

from __future__ import annotations

import asyncio
import contextlib
import os
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from podwire.cli import user_shell
from podwire.cli.env import NO_PROXY_NAMES
from podwire.cli.kubeconfig import with_server
from podwire.cluster.client.status import fetch_status
from podwire.cluster.state.contents import PKI
from podwire.cluster.state.credentials import ADMIN, Credentials
from podwire.emulator.base.commands import CLUSTER_VARIABLE
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

# A separately started control plane does not report its address while it is down.
SERVICE_URL: Final = "https://kubernetes.default.svc"


@contextlib.contextmanager
def prepared(cluster: str, argv: Sequence[str]) -> Iterator[user_shell.Launch]:
    """Provide the launch of a shell, whose files exist during the block; raises PodwireError."""
    status = asyncio.run(fetch_status(cluster))
    server = status["controlplane"].get("emulated_server", SERVICE_URL)
    # The kubeconfig that users edit may also have the credentials of their other clusters.
    source = Credentials(Path(status["directory"], PKI), {}).kubeconfig(ADMIN)
    with contextlib.ExitStack() as stack:
        try:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="podwire-")))
            kubeconfig = directory / "kubeconfig"
            replace_file(kubeconfig, with_server(source.read_text(), server).encode())
            variables = {
                "KUBECONFIG": str(kubeconfig),
                "KUBECACHEDIR": str(directory / "cache"),
                CLUSTER_VARIABLE: cluster,
                **dict.fromkeys(NO_PROXY_NAMES, urlsplit(server).hostname or ""),
            }
            launch = user_shell.prepare(argv, variables, directory, os.environ)
        except OSError as error:
            raise PodwireError(f"cannot prepare the shell's kubeconfig: {error}") from None
        yield launch
