"""Where ``kubectl cp`` writes the members of a container's archive."""

import pytest

from podwire.emulator.userland.shell.commands.kubectl.core.copying import local_path


@pytest.mark.parametrize(
    ("member", "source", "path"),
    [
        ("etc/hosts", "/etc/hosts", "out"),
        ("etc/nginx/conf.d/", "/etc//nginx", "out/conf.d"),
        ("./site/index", "./site", "out/index"),
        ("site/index", "../../site", "out/index"),
        ("./a", ".", "out/a"),
        ("/a", "/", "out/a"),
        ("etc/nginx2/a", "/etc/nginx", None),
        ("etc/nginx/../../../a", "/etc/nginx", None),
        ("../a", ".", None),
    ],
)
def test_members_stay_below_the_destination(member: str, source: str, path: str | None) -> None:
    assert local_path(member, source, "out") == path
