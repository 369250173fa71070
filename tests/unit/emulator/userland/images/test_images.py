"""Image names and nginx's pages: pure parts of the workloads."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.oci.core.references import Reference, familiar, names_image
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.nginx.pages import error_body, page_time, welcome_page
from podwire.emulator.userland.workloads.registry import ImageNotFoundError
from podwire.emulator.userland.workloads.web_site import log_time


@pytest.mark.parametrize(
    ("text", "full"),
    [
        ("nginx", "docker.io/library/nginx:latest"),
        ("docker.io/nginx", "docker.io/library/nginx:latest"),
        ("index.docker.io/nginx:1", "docker.io/library/nginx:1"),
        ("index.docker.io/me/app:1", "docker.io/me/app:1"),
        ("Registry/app:1", "Registry/app:1"),
        ("[::1]:5000/app:1", "[::1]:5000/app:1"),
        ("nginx:1.7.9", "docker.io/library/nginx:1.7.9"),
        ("training/worker:1.0", "docker.io/training/worker:1.0"),
        ("gcr.io/google-samples/gb-frontend:v4", "gcr.io/google-samples/gb-frontend:v4"),
        ("localhost:5000/a/b", "localhost:5000/a/b:latest"),
        ("nginx@sha256:" + "0" * 64, "docker.io/library/nginx@sha256:" + "0" * 64),
    ],
)
def test_a_name_is_normalised_as_docker_does(text: str, full: str) -> None:
    assert str(Reference.parse(text)) == full


@pytest.mark.parametrize(
    "text", ["", "Nginx", "nginx:", "a b", "-x", "nginx:tag:tag", "nginx\n", "nginx:é"]
)
def test_a_malformed_name_is_an_operator_error(text: str) -> None:
    with pytest.raises(UsageError, match="invalid reference format"):
        Reference.parse(text)


@pytest.mark.parametrize("text", ["redis:7", "me/app:1", "library/a/b:1", "docker.io/a.b/c:1"])
def test_the_familiar_name_is_the_shortest_that_means_the_same(text: str) -> None:
    assert familiar(Reference.parse(text)) == text


def test_a_filter_matches_a_repository_or_one_tag_in_any_spelling() -> None:
    filters = ("nginx", "docker.io/nginx", "library/nginx:1", "nginx:2", "ngin", "me/nginx")
    assert [each for each in filters if names_image(each, "nginx:1")] == [*filters[:3]]


def test_known_images_resolve_and_define_their_commands() -> None:
    registry = default_registry()
    image = registry.resolve("nginx:1.7.9")
    assert image.image.cmd[0] in image.image.programs
    assert image.image.env["NGINX_VERSION"] == "1.7.9"
    assert image.repo_digest.startswith("docker.io/library/nginx@sha256:")
    assert registry.resolve("nginx:1.7.9").image_id == image.image_id
    assert registry.resolve("busybox").image.cmd == ("sh",)
    assert registry.resolve("curlimages/curl:8.5.0").image.entrypoint == ("/entrypoint.sh",)


@pytest.mark.parametrize(
    "name", ["nginx:1.161", "nginx:doesnotexist", "redis:seven", "httpd:wrong"]
)
def test_a_mistyped_tag_does_not_exist(name: str) -> None:
    """Lessons roll out such tags, to see a rollout that hangs and to undo it."""
    with pytest.raises(ImageNotFoundError, match=f"docker.io/library/{name}: not found"):
        default_registry().resolve(name)


@pytest.mark.parametrize(
    "name",
    ["nginx:1.27-alpine3.21-slim", "nginx:stable-perl", "nginx:2", "redis:8.0-rc1", "redis:alpine",
     "httpd:2.4.66-trixie", "registry.k8s.io/nginx-slim:0.24"],
)  # fmt: skip
def test_tags_of_variants_and_of_later_versions_exist(name: str) -> None:
    default_registry().resolve(name)


def test_an_unknown_image_answers_as_containerd_does() -> None:
    with pytest.raises(ImageNotFoundError) as error:
        default_registry().resolve("nosuch/image:1")
    answer, advice = str(error.value).split("; ")
    assert answer == (
        'failed to pull and unpack image "docker.io/nosuch/image:1": failed to resolve reference '
        '"docker.io/nosuch/image:1": pull access denied, repository does not exist or may require '
        "authorization: server message: insufficient_scope: authorization failed"
    )
    assert "'podwire images'" in advice
    assert error.value.summary == advice


def test_an_image_of_another_registry_is_not_found() -> None:
    with pytest.raises(ImageNotFoundError, match=r": quay\.io/nosuch/image: not found; "):
        default_registry().resolve("quay.io/nosuch/image")


def test_the_welcome_page_has_the_size_of_its_version() -> None:
    assert len(welcome_page("1.7.9")) == 612
    assert len(welcome_page("1.22.1")) == 615
    assert f"{int(page_time('1.7.9')):x}" == "54999765"
    assert len(error_body(404, "1.22.1")) == 153


def test_image_files_carry_the_page() -> None:
    files = default_registry().resolve("nginx:1.7.9").image.files
    assert files["/usr/share/nginx/html/index.html"][0] == welcome_page("1.7.9")


def test_log_times_are_nginx_s() -> None:
    assert log_time(1525874322.0) == "09/May/2018:13:58:42 +0000"
