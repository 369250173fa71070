"""Debian's etcdctl administers users and roles of ours; a real etcd's output is the expected one.

Behavior that differs between releases is omitted: ours follows the releases that closed the holes
named in ``podwire.etcd.core.auth_check``, and the installed one may be older.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
from typing import TYPE_CHECKING

import pytest

from tests.support.etcd.etcd_servers import memory_etcd, real_etcd, real_etcd_binary

if TYPE_CHECKING:
    from pathlib import Path

ETCDCTL = shutil.which("etcdctl")
pytestmark = pytest.mark.skipif(ETCDCTL is None, reason="etcdctl is not installed (etcd-client)")
COMMAND_TIMEOUT_S = 60.0

ROOT, ALICE = "--user root:rootpw", "--user alice:alicepw"
# Arguments, then after "<" what is typed; LEASE is the id the last grant printed.
SESSION = f"""\
auth disable
user list
role list
user get nobody
user add root:rootpw
user add root:rootpw
user add alice:alicepw
user add bob --no-password
user add carol --new-user-password=carolpw
user list
user get alice
role add clerk
role add clerk
role add ''
role grant-permission clerk readwrite work
role grant-permission clerk read bar baz
role grant-permission clerk write pre --prefix=true
role grant-permission clerk read z --from-key=true
role grant-permission clerk read work
role grant-permission clerk readwrite work
role grant-permission clerk never work
role grant-permission nobody read work
role get clerk
role get nobody
role revoke-permission clerk nokey
role revoke-permission nobody nokey
role add all
role grant-permission all readwrite '' --prefix=true
role get all
user grant-role alice clerk
user grant-role alice clerk
user grant-role alice nobody
user grant-role nobody clerk
user revoke-role alice all
user get alice --detail
put secret x
auth enable
auth enable
get work
put work x
user list
role list
--user alice:wrong get work
--user nobody:x get work
--user bob:x get work
--user alice --password alicepw get work
{ALICE} put work x
{ALICE} put work y --prev-kv
{ALICE} get work
{ALICE} get work --prefix
{ALICE} get wor
{ALICE} get bar bay
{ALICE} get bar baz
{ALICE} get bar bazz
{ALICE} get '' --from-key
{ALICE} get z --from-key
{ALICE} get y --from-key
{ALICE} put pre1 x
{ALICE} put pre1 y --prev-kv
{ALICE} get pre1
{ALICE} del pre1 --prev-kv
{ALICE} del pre --prefix
{ALICE} del p --prefix
{ALICE} del work
{ALICE} txn < value("work") = ""||put work x||get work||
{ALICE} txn < value("secret") = ""||put work x||get work||
{ALICE} txn < value("work") = ""||put secret x||get work||
{ALICE} txn < value("work") = ""||put work x||get secret||
{ALICE} watch secret
{ALICE} watch work x
{ALICE} lease grant 600
{ALICE} put work x --lease=LEASE
{ALICE} lease timetolive LEASE --keys
{ALICE} lease keep-alive --once LEASE
{ROOT} put secret x --lease=LEASE
{ALICE} lease revoke LEASE
{ALICE} put work x --lease=LEASE
{ROOT} lease revoke LEASE
{ROOT} lease grant 600
{ALICE} lease revoke LEASE
{ALICE} user list
{ALICE} user get alice
{ALICE} user get root
{ALICE} user add eve:x
{ALICE} user delete root
{ALICE} user passwd alice --interactive=false < x
{ALICE} user grant-role alice root
{ALICE} user revoke-role alice clerk
{ALICE} role list
{ALICE} role get clerk
{ALICE} role get root
{ALICE} role add mine
{ALICE} role delete clerk
{ALICE} role grant-permission clerk read secret
{ALICE} role revoke-permission clerk work
{ALICE} auth disable
{ALICE} auth enable
{ALICE} member remove 1
{ALICE} member add two --peer-urls=http://127.0.0.1:1
{ALICE} endpoint health
{ALICE} alarm list
{ROOT} user list
{ROOT} role list
{ROOT} role get root
{ROOT} get '' --prefix
{ROOT} user delete root
{ROOT} role delete root
{ROOT} user revoke-role root root
{ROOT} user add eve:evepw
{ROOT} user grant-role eve all
{ROOT} user grant-role eve clerk
{ROOT} user get eve
--user eve:evepw put secret x
--user eve:evepw get '' --prefix --keys-only
{ROOT} role revoke-permission all '' --prefix=true
--user eve:evepw put secret x
{ROOT} role delete clerk
{ROOT} user get eve
{ALICE} put work x
{ROOT} user passwd alice --interactive=false < new
{ALICE} get work
--user alice:new get work
{ROOT} user grant-role carol root
--user carol:carolpw user list
{ROOT} user delete eve
{ROOT} user delete eve
--user eve:evepw get work
--user carol:carolpw auth disable
get secret
{ALICE} get secret
"""


async def _etcdctl(endpoint: str, words: list[str], typed: str) -> str:
    assert ETCDCTL is not None
    process = await asyncio.create_subprocess_exec(
        *(ETCDCTL, f"--endpoints={endpoint}", *words),
        env={**os.environ, "ETCDCTL_API": "3"},
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(COMMAND_TIMEOUT_S):
            out, err = await process.communicate(typed.encode())
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    return f"{out.decode()}{err.decode()}[{process.returncode}]"


def _normal(text: str, lease: str) -> str:
    text = re.sub(r"127\.0\.0\.1:\d+", "HOST", text)
    if lease:
        text = text.replace(lease, "LEASE")
    text = re.sub(r"remaining\(\d+s\)", "remaining(Ns)", text)
    text = re.sub(r"took = \S+", "took = T", text)
    return "\n".join(line for line in text.splitlines() if not line.startswith('{"level"'))


async def _run_session(endpoint: str) -> list[tuple[str, str]]:
    answers = []
    lease = ""
    for line in SESSION.splitlines():
        command, _, typed = line.partition(" < ")
        words = [word.strip("'") for word in command.replace("LEASE", lease or "LEASE").split(" ")]
        text = await _etcdctl(endpoint, words, typed.replace("||", "\n\n") + "\n")
        if "lease grant" in command:
            lease = text.split()[1]
        answers.append((line, _normal(text, lease)))
    return answers


async def test_a_session_about_users_and_roles_prints_what_it_prints_with_a_real_etcd(
    tmp_path: Path,
) -> None:
    """Without one it is compared with what is known."""
    async with contextlib.AsyncExitStack() as stack:
        ours = await stack.enter_async_context(memory_etcd(bcrypt_cost=4))
        endpoints = [ours.endpoint]
        if real_etcd_binary() is not None:
            theirs = real_etcd(tmp_path, "--bcrypt-cost", "4")
            endpoints.append(await stack.enter_async_context(theirs))
        got, *expected = await asyncio.gather(*map(_run_session, endpoints))
    for real in expected:
        for mine, other in zip(got, real, strict=True):
            assert mine == other
    answers = dict(got)
    assert answers["auth enable"].endswith("[1]"), "the second time nobody is root"
    assert answers[f"{ALICE} put work x"] == "Error: etcdserver: permission denied\n[1]"
    assert answers[f"{ALICE} put work y --prev-kv"] == "OK\nwork\nx\n[0]"
    assert answers[f"{ALICE} get bar bazz"] == "Error: etcdserver: permission denied\n[1]"
    assert answers["--user carol:carolpw user list"] == "alice\nbob\ncarol\neve\nroot\n[0]"
    assert answers[f"{ALICE} get secret"] == "secret\nx\n[0]"
