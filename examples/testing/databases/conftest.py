"""A real PostgreSQL and a real Redis as pods."""

import asyncio
import contextlib
import glob
import os
import shutil
import subprocess
import tempfile

import pytest

# PostgreSQL refuses to run as root, the user of many CI containers.  In a user namespace it has
# another user ID and no capabilities, but it can still use the test's files.
NOT_AS_ROOT = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []


def postgres_program(name):
    """Return the command for a program of PostgreSQL, which Debian does not put on the PATH."""
    directories = [*os.get_exec_path(), *glob.glob("/usr/lib/postgresql/*/bin")]
    path = shutil.which(name, path=os.pathsep.join(directories))
    if path is None:
        pytest.fail(f"{name} was not found: install PostgreSQL's server", pytrace=False)
    return [*NOT_AS_ROOT, path]


@pytest.fixture(scope="session")
def empty_database(tmp_path_factory):
    """Create a data directory once, because ``initdb`` takes longer than a copy."""
    data = tmp_path_factory.mktemp("postgres")
    options = ["--username=postgres", "--auth=trust", "--wal-segsize=1", "--no-sync"]
    subprocess.run([*postgres_program("initdb"), *options, data], check=True)
    with open(data / "pg_hba.conf", "a") as rules:
        rules.write("host all all all trust\n")  # the server is reachable only in the cluster
    return data


@pytest.fixture
def postgres(podwire_cluster, empty_database):
    """In ``async with postgres():``, an empty PostgreSQL listens on db:5432."""

    @contextlib.asynccontextmanager
    async def running(*options):
        with tempfile.TemporaryDirectory() as data:
            shutil.copytree(empty_database, data, dirs_exist_ok=True)
            command = [*postgres_program("postgres"), "-D", data, "-h", "0.0.0.0", "-k", ""]
            async with podwire_cluster.run([*command, *options], name="db", port=5432):
                try:
                    yield
                finally:
                    # After SIGTERM, the server would wait for the connections of crashed clients.
                    stop = [*postgres_program("pg_ctl"), "stop", "-D", data, "-m", "immediate"]
                    await asyncio.to_thread(subprocess.run, stop)

    return running


@pytest.fixture
def redis_server(podwire_cluster):
    """In ``async with redis_server():``, an empty Redis listens on redis:6379."""

    @contextlib.asynccontextmanager
    async def running():
        with tempfile.TemporaryDirectory() as data:
            command = ["redis-server", "--dir", data, "--protected-mode", "no"]
            # Each write is in the file before its reply, so it survives a crash of the server.
            command += ["--appendonly", "yes", "--appendfsync", "no", "--save", ""]
            async with podwire_cluster.run(command, name="redis", port=6379):
                yield

    return running
