"""Auth.Authenticate, which unlike other Auth calls waits for the password check."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.etcd.core.errors import Code, EtcdError
from podwire.etcd.core.pb import rpc_pb2 as pb
from podwire.etcd.server.services import decode

if TYPE_CHECKING:
    from podwire.etcd.server.member import Member
    from podwire.etcd.server.streams import Reply


class AuthenticateCall:
    """One call of Authenticate (``streams.StreamCall``)."""

    def __init__(self, member: Member, reply: Reply) -> None:
        self._member = member
        self._reply = reply
        self._started = False
        self._ended = False

    def on_message(self, data: bytes) -> None:
        request = decode(pb.AuthenticateRequest, data)
        assert isinstance(request, pb.AuthenticateRequest)
        if not self._started:
            self._started = True
            self._member.auth.authenticate(request, self._respond)

    def _respond(self, outcome: pb.AuthenticateResponse | EtcdError) -> None:
        if self._ended:
            return
        if isinstance(outcome, EtcdError):
            self._reply.finish(outcome)
        else:
            self._reply.respond(outcome.SerializeToString())

    def on_half_close(self) -> None:
        if not self._started:
            text = "grpc: expected 1 request message, got 0"
            self._reply.finish(EtcdError(Code.INTERNAL, text))

    def on_end(self) -> None:
        self._ended = True
