"""Approves, signs and deletes CertificateSigningRequests."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from podwire.agents.controllers.certificatesigningrequest import core
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Delete, Patch, Plan
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import resource_version, uid_of
from podwire.emulator.kube.client.resource import (
    CERTIFICATESIGNINGREQUESTS,
    SUBJECTACCESSREVIEWS,
)

if TYPE_CHECKING:
    from podwire.agents.controllers.certificatesigningrequest.signing import SigningRequest
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object


class CertificateLoop:
    """One key is one request."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._requests = context.informer(CERTIFICATESIGNINGREQUESTS)
        self._requests.add_handler(adds_to(context.queue(self._reconcile), name_of))

    async def _reconcile(self, name: str) -> float | None:
        request = self._requests.lister.get("", name)
        if request is None:
            return None
        now = self._context.now()
        if (left_s := core.deleted_at(request) - now) <= 0:
            old = Delete(CERTIFICATESIGNINGREQUESTS, "", name, uid_of(request))
            return await self._context.carry_out(Plan((old,)))
        is_to_sign = core.is_to_sign(request)
        if is_to_sign or request["spec"].get("signerName") == core.KUBELET_CLIENT:
            await self._process(request, now, is_to_sign=is_to_sign)
        return left_s

    async def _process(self, request: Object, now: float, *, is_to_sign: bool) -> None:
        # Few clusters need it.
        from podwire.agents.controllers.certificatesigningrequest.signing import SigningRequest

        try:
            csr = SigningRequest(request)
        except PodwireError as error:
            if is_to_sign:
                await self._fail(request, str(error), now)
            return
        if is_to_sign:
            await self._sign(request, csr, now)
        elif core.is_self_request(request, csr.requested) and await self._may(request):
            text = "Auto approving self kubelet client certificate after SubjectAccessReview."
            status = core.with_condition(request, "Approved", "AutoApproved", text, now)
            await self._write(request, status, "approval")

    async def _sign(self, request: Object, csr: SigningRequest, now: float) -> None:
        if why := core.complaint(request, csr.requested):
            await self._fail(request, why, now)
            return
        config = self._context.config
        if not config.signing_cert:
            self._context.log.error("cannot sign request %s: no CA is configured", name_of(request))
            return
        try:
            made = csr.sign(Path(config.signing_cert), Path(config.signing_key), now)
        except PodwireError as error:
            self._context.log.error("cannot sign request %s: %s", name_of(request), error)
            return
        await self._write(request, {"certificate": made}, "status")

    async def _fail(self, request: Object, why: str, now: float) -> None:
        reason = "SignerValidationFailure"
        await self._write(
            request, core.with_condition(request, "Failed", reason, why, now), "status"
        )

    async def _write(self, request: Object, status: Object, subresource: str) -> None:
        version = {"resourceVersion": str(resource_version(request))}
        body = {"metadata": version, "status": status}
        await self._context.do(Patch.of(CERTIFICATESIGNINGREQUESTS, request, body, subresource))

    async def _may(self, request: Object) -> bool:
        """Whether the kubelet is authorized to request its own certificates."""
        spec = request["spec"]
        review = {
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SubjectAccessReview",
            "spec": {
                "user": spec.get("username", ""),
                "groups": spec.get("groups") or [],
                "resourceAttributes": {
                    "group": "certificates.k8s.io",
                    "resource": "certificatesigningrequests",
                    "subresource": "selfnodeclient",
                    "verb": "create",
                },
            },
        }
        answer = await self._context.client.create(SUBJECTACCESSREVIEWS, review)
        return bool((answer.get("status") or {}).get("allowed"))


CONTROLLER = ControllerRecord(
    "certificatesigningrequest-signing", CertificateLoop, informers=(CERTIFICATESIGNINGREQUESTS,)
)
