"""The credentials of a cluster: certificates, tokens and kubeconfigs in one directory.

The supervisor, or a control plane that runs in its own terminal, creates what is missing; all other
processes only read.  Tokens do not expire; ``authority.py`` renews certificates.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.kubeconfig import render_kubeconfig
from podwire.cluster.state.pki import (
    CertificateFiles,
    TokenUser,
    make_tokens,
    read_tokens,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.values import value_class

if TYPE_CHECKING:
    import datetime
    import random
    from collections.abc import Iterable
    from pathlib import Path

    from podwire.cluster.state.authority import Authority

ADMIN: Final = "kubernetes-admin"
CONTROLLERS: Final = "system:kube-controller-manager"
SCHEDULER: Final = "system:kube-scheduler"
NODE: Final = "system:node"
# The API server's identity towards kubelets.
KUBELET_CLIENT: Final = "kube-apiserver-kubelet-client"
# The API server's identity towards extension servers (kubeadm's names), and who vouches for it.
FRONT_PROXY: Final = "front-proxy-client"
FRONT_PROXY_CA: Final = "front-proxy-ca"
# Its members may do everything.
MASTERS: Final = "system:masters"
# The file of the key with which the real control plane signs the tokens of service accounts.
ACCOUNT_KEY: Final = "sa.key"
_GROUPS: Final = (
    (ADMIN, (MASTERS,)),
    (CONTROLLERS, ()),
    (SCHEDULER, ()),
    (NODE, ("system:nodes",)),
    (KUBELET_CLIENT, (MASTERS,)),
)


# The certificates that are not in a ``Basis``: the API server signs tokens with its key.
_SERVERS: Final = ("apiserver", "kubelet")


@value_class
class Basis:
    """What clusters of one process have in common: both authorities, and certificates of clients.

    Only clusters in the same ``home`` share a basis, since their user can read all of their files.
    """

    home: Path
    authority: Authority
    # The contents of certificates and keys, by file name.
    files: dict[str, bytes]

    @classmethod
    def of(cls, directory: Path, home: Path, now: datetime.datetime) -> Basis:
        """Read the basis from a directory that ``Credentials.make`` has filled."""
        from podwire.cluster.state.authority import Authority

        files = (each for each in directory.iterdir() if each.suffix in (".crt", ".key"))
        shared = {each.name: each.read_bytes() for each in files if each.stem not in _SERVERS}
        return cls(home, Authority(directory, now), shared)

    def put_into(self, directory: Path, now: datetime.datetime) -> Authority:
        """Write the files into a new cluster's directory."""
        for name, data in self.files.items():
            path = directory / name
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
                file.write(data)
        return self.authority.in_directory(directory, now)


@value_class
class Credentials:
    """The credentials in one directory.

    ``ca_expired_at`` is set if the CA's certificate had expired and was renewed just now.
    """

    directory: Path
    users: dict[str, TokenUser]
    ca_expired_at: datetime.datetime | None = None

    @classmethod
    def make(
        cls,
        directory: Path,
        *,
        cluster: str,
        server: str,
        api_names: Iterable[str],
        kubelet_hosts: Iterable[str],
        now: datetime.datetime,
        basis: Basis | None = None,
        rng: random.Random | None = None,
    ) -> Credentials:
        """Create CA, certificates, tokens and kubeconfigs, as far as they are missing or expire.

        ``api_names`` and ``kubelet_hosts`` are the names and addresses at which clients connect to
        the API server and the kubelets; ``now`` has a time zone.  With a ``basis`` the directory is
        new.  ``rng`` makes everything reproducible, and so predictable: it is for virtual time.
        """
        if basis is None:
            from podwire.cluster.state.authority import Authority

            authority = Authority(directory, now, rng=rng)
            authority.issue("admin", ADMIN, groups=[MASTERS])
            # With a separate CA, as users' certificates must not pass for the API server's.
            front = Authority(directory, now, FRONT_PROXY_CA, FRONT_PROXY_CA, rng=rng)
            front.issue(FRONT_PROXY, FRONT_PROXY)
        else:
            authority = basis.put_into(directory, now)
        authority.issue("apiserver", "kube-apiserver", names=dict.fromkeys(api_names))
        authority.issue("kubelet", NODE, names=dict.fromkeys(kubelet_hosts))
        tokens = make_tokens(directory / "tokens.csv", _GROUPS, rng)
        made = cls(directory, tokens, authority.expired_at)
        made.write_kubeconfigs(cluster, server)
        return made

    @classmethod
    def without_tls(
        cls, directory: Path, *, cluster: str, server: str, rng: random.Random
    ) -> Credentials:
        """Create tokens and kubeconfigs in a new directory; the certificates are empty files."""
        directory.mkdir(mode=0o700, parents=True)
        for name in ("ca", "admin", FRONT_PROXY_CA, FRONT_PROXY, *_SERVERS):
            for suffix in ("crt", "key"):
                (directory / f"{name}.{suffix}").touch(0o600)
        made = cls(directory, make_tokens(directory / "tokens.csv", _GROUPS, rng))
        made.apiserver.key.write_bytes(rng.randbytes(32))  # it signs service account tokens
        made.write_kubeconfigs(cluster, server)
        return made

    def write_kubeconfigs(self, cluster: str, server: str) -> None:
        """Write the kubeconfigs of the administrator and of nodes."""
        admin = CertificateFiles(self.directory / "admin.crt", self.directory / "admin.key")
        for user, client in ((ADMIN, admin), (NODE, None)):
            text = render_kubeconfig(
                cluster=cluster, server=server, ca=self.ca, client=client, token=self.token(user)
            )
            replace_file(self.kubeconfig(user), text.encode())

    @classmethod
    def read(cls, directory: Path) -> Credentials:
        """Read credentials that another process created; raises UsageError if there are none."""
        try:
            return cls(directory, read_tokens(directory / "tokens.csv"))
        except FileNotFoundError:
            raise UsageError(
                f"{directory}: no credentials; start the control plane first, with the same "
                "directory"
            ) from None

    def token(self, user: str) -> str:
        """The bearer token of a user; raises UsageError if the token file has none."""
        if user not in self.users:
            raise UsageError(f"{self.directory / 'tokens.csv'}: no token for user {user!r}")
        return self.users[user].token

    def kubeconfig(self, user: str) -> Path:
        return self.directory / f"{user.replace(':', '-')}.kubeconfig"

    @property
    def ca(self) -> Path:
        return self.directory / "ca.crt"

    @property
    def apiserver(self) -> CertificateFiles:
        return CertificateFiles(self.directory / "apiserver.crt", self.directory / "apiserver.key")

    @property
    def front_proxy_ca(self) -> Path:
        return self.directory / f"{FRONT_PROXY_CA}.crt"

    @property
    def front_proxy(self) -> CertificateFiles:
        return CertificateFiles(
            self.directory / f"{FRONT_PROXY}.crt", self.directory / f"{FRONT_PROXY}.key"
        )

    @property
    def kubelet(self) -> CertificateFiles:
        return CertificateFiles(self.directory / "kubelet.crt", self.directory / "kubelet.key")


def renewal_note(expired_at: datetime.datetime) -> str:
    """The message for users when the CA's certificate had expired before it was renewed."""
    return (
        f"the cluster's CA had expired on {expired_at:%Y-%m-%d} and was renewed: "
        "replace copies of its kubeconfig"
    )


def api_server_names(*, addresses: Iterable[str]) -> list[str]:
    """All names of an API server in its certificate, and the given addresses."""
    return [
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
        "kubernetes.default.svc.cluster.local",
        "localhost",
        "127.0.0.1",
        *addresses,
    ]
