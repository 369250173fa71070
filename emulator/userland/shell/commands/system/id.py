"""id: root, the one user of a machine, or the number that a pod runs as."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax, not_emulated
from podwire.emulator.userland.shell.prompt import user_of
from podwire.emulator.userland.shell.users import names

# The numbers of users in CoreOS' and CentOS' images; the first one of a machine has 1000.
_NUMBERS: Final = {"root": 0, "core": 500}
# Real and effective IDs are the same (-r).
_SYNTAX: Final = Syntax(
    "u|user g|group G|groups n|name r|real", inert="a", missing="Z z context zero", most=1
)


async def identity(ctx: ShellContext, argv: list[str]) -> int:
    """Print the user and its groups, or with -u, -g or -G only numbers, with -n names."""
    args = _SYNTAX.parse(argv)
    letters, user = args.flags, user_of(ctx)
    if args.operands not in ([], [str(ctx.uid) if ctx.uid else user]):
        raise not_emulated("looking up another user")
    if ctx.uid or any(ctx.groups):
        users, teams = names(ctx, "/etc/passwd"), names(ctx, "/etc/group")
        uid, groups = ctx.uid, ctx.groups
        gid = groups[0]
    else:
        uid = gid = _NUMBERS.get(user, 1000)
        users = teams = {uid: user}
        groups = (uid,)

    # Linux keeps them sorted.
    groups = tuple(sorted({*groups}))

    def shown(number: int, known: dict[int, str]) -> str:
        return f"{number}({known[number]})" if number in known else str(number)

    for letter, numbers in (("u", (uid,)), ("g", (gid,)), ("G", groups)):
        if letter in letters:
            known = users if letter == "u" else teams
            texts = (known.get(each, each) if "n" in letters else each for each in numbers)
            ctx.out(" ".join(map(str, texts)) + "\n")
            return 0
    more = ",10(wheel)" if user != "root" and not ctx.uid else ""
    listed = ",".join(shown(each, teams) for each in groups)
    ctx.out(f"uid={shown(uid, users)} gid={shown(gid, teams)} groups={listed}{more}\n")
    return 0


COMMAND: Final = Command(identity, usage="id [-ugGn]")
