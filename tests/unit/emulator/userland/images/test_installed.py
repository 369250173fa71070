"""Images that other packages provide through entry points."""

from __future__ import annotations

import sys
import textwrap
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.images import table
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.workloads.registry import ImageNotFoundError
from tests.support.cluster.kubelet_world import KubeletHarness, node

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    Install = Callable[..., None]

FORTUNE = """
from aiohttp import web

from podwire.emulator.userland.shell.context import Command
from podwire.emulator.userland.workloads.httpd import serve_until_stopped
from podwire.emulator.userland.workloads.image import ETC_FILES, Image


async def fortune(ctx):
    async def handle(request):
        return web.Response(text="You will go far.\\n")

    await serve_until_stopped(ctx, handle, 80)
    return 0


async def tell(ctx, argv):
    ctx.out(f"told {argv[1]}\\n")
    return 0


IMAGE = Image(
    names=("acme/fortune",),
    size_bytes=1_000_000,
    cmd=("fortune",),
    style="busybox",
    programs={"fortune": fortune},
    commands={"tell": Command(tell, usage="tell NAME")},
    files=ETC_FILES,
)
"""


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Install]:
    """Write a distribution: its entry points, and its modules by name."""
    made: list[str] = []

    def write(distribution: str, entry_points: dict[str, str], **modules: str) -> None:
        site = tmp_path / distribution
        metadata = site / f"{distribution.replace('-', '_')}-1.0.dist-info"
        metadata.mkdir(parents=True)
        (metadata / "METADATA").write_text(
            f"Metadata-Version: 2.1\nName: {distribution}\nVersion: 1.0\n"
        )
        lines = [f"{name} = {value}" for name, value in entry_points.items()]
        (metadata / "entry_points.txt").write_text("\n".join(["[podwire.images]", *lines, ""]))
        for name, code in modules.items():
            (site / f"{name}.py").write_text(textwrap.dedent(code))
            made.append(name)
        monkeypatch.syspath_prepend(str(site))

    yield write
    for name in made:
        sys.modules.pop(name, None)


def image_named(*names: str) -> str:
    return f"""
        from podwire.emulator.userland.workloads.image import Image
        IMAGE = Image(names={names!r}, size_bytes=1, cmd=("x",))
    """


def failure(image: str) -> str:
    with pytest.raises(ImageNotFoundError) as error:
        default_registry().resolve(image)
    return str(error.value)


def message(world: KubeletHarness) -> str:
    text: str = world.container("web").get("state", {}).get("waiting", {}).get("message", "")
    return text


async def test_its_image_runs_in_a_pod(tmp_path: Path, install: Install) -> None:
    install("acme-images", {"fortune": "acme_fortune:IMAGE"}, acme_fortune=FORTUNE)
    probe = {"exec": {"command": ["sh", "-c", "tell me | grep 'told me'"]}}
    async with node(tmp_path) as world:
        world.create("web", {"name": "web", "image": "acme/fortune:2", "readinessProbe": probe})
        assert await world.fetch(await world.running("web")) == 200


async def test_a_broken_entry_point_is_named_in_the_pull_error(
    tmp_path: Path, install: Install
) -> None:
    install("acme-broken", {"oracle": "acme_oracle:IMAGE"}, acme_oracle="import nosuch\n")
    install("acme-images", {"fortune": "acme_fortune:IMAGE"}, acme_fortune=FORTUNE)
    async with node(tmp_path) as world:
        world.create("web", {"name": "web", "image": "acme/oracle"})
        await world.api.until(lambda: "acme-broken" in message(world))
        assert message(world).endswith(
            '; entry point "oracle" of acme-broken 1.0 is not a valid image: '
            "acme_oracle:IMAGE: ModuleNotFoundError: No module named 'nosuch'"
        )
        world.create("other", {"name": "web", "image": "acme/fortune"})
        await world.running("other")


@pytest.mark.parametrize(
    ("value", "code", "cause"),
    [
        ("acme_x:IMAGE", "", "acme_x:IMAGE: AttributeError: module 'acme_x' has no"),
        ("acme_x:IMAGE", "IMAGE = 'x'", "acme_x:IMAGE: expected a podwire.images.Image, found str"),
        ("acme_x:IMAGE", "import sys; sys.exit(3)", "acme_x:IMAGE: SystemExit: 3"),
        ("acme_x:IMAGE", "1/0", "acme_x:IMAGE: ZeroDivisionError: division by zero"),
        ("acme_x:IMAGE", image_named("Acme"), 'couldn\'t parse image name "Acme": invalid ref'),
        ("acme_x:IMAGE", image_named("nginx"), "docker.io/library/nginx is built in"),
    ],
)
def test_an_invalid_image_entry_point_is_reported(
    install: Install, value: str, code: str, cause: str
) -> None:
    install("acme-x", {"x": value}, acme_x=code)
    text = failure("acme/nosuch")
    assert 'entry point "x" of acme-x 1.0 is not a valid image: ' in text
    assert cause in text
    assert default_registry().resolve("nginx").image.cmd[0] == "nginx"


def test_the_table_lists_them_and_what_is_wrong(
    install: Install, capsys: pytest.CaptureFixture[str]
) -> None:
    assert table.print_all() == 0
    install("acme-one", {"a": "acme_one:IMAGE"}, acme_one=image_named("acme/web", "acme/www"))
    install("acme-two", {"b": "acme_two:IMAGE"}, acme_two=image_named("nginx"))
    assert table.print_all() == 1
    out, err = capsys.readouterr()
    assert out.splitlines()[-1] == "acme/web"
    assert err == (
        'entry point "b" of acme-two 1.0 is not a valid image: '
        "docker.io/library/nginx is built in\n"
    )


def test_of_two_with_one_name_the_first_is_taken(install: Install) -> None:
    install("acme-one", {"a": "acme_one:IMAGE"}, acme_one=image_named("acme/web"))
    install("acme-two", {"b": "acme_two:IMAGE"}, acme_two=image_named("acme/two", "acme/web"))
    assert default_registry().resolve("acme/web").image.names == ("acme/web",)
    assert failure("acme/two").endswith(
        'entry point "b" of acme-two 1.0 is not a valid image: docker.io/acme/web is already '
        'provided by entry point "a" of acme-one 1.0'
    )


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ("names='acme/x'", "names: expected strings, found 'acme/x'"),
        ("names=('acme/x',), files={'/a': b'b'}", "files: /a: expected a File, found bytes"),
        ("names=('acme/x',), env={'A': 1}", "env: expected strings, found ('A', 1)"),
        ("names=('acme/x',), at_tag=lambda image, tag: 1 / 0", "division by zero"),
    ],
)
def test_an_image_that_is_described_wrongly_cannot_be_pulled(
    install: Install, fields: str, cause: str
) -> None:
    code = f"""
        from podwire.emulator.userland.workloads.image import Image
        IMAGE = Image({fields}, size_bytes=1)
    """
    install("acme-x", {"x": "acme_x:IMAGE"}, acme_x=code)
    assert cause in failure("acme/x")


async def test_a_program_that_exits_stops_only_its_container(
    tmp_path: Path, install: Install
) -> None:
    code = """
        import sys
        from podwire.emulator.userland.workloads.image import Image

        async def leave(ctx):
            sys.exit(3)

        IMAGE = Image(names=("acme/x",), size_bytes=1, cmd=("x",), programs={"x": leave})
    """
    install("acme-x", {"x": "acme_x:IMAGE"}, acme_x=code)
    async with node(tmp_path) as world:
        world.create("web", {"name": "web", "image": "acme/x"}, restartPolicy="Never")
        await world.api.until(lambda: world.status("web").get("phase") == "Failed")
        assert world.container("web")["state"]["terminated"]["exitCode"] == 3
