"""Fixtures for tests that need a real server.  They skip if it is missing, and fail instead if KILLPOINT_REQUIRE_SERVERS is 1."""

import os

import pytest

from killpoint import servers
from killpoint.sim.base.user_errors import AuthorError


def require(program):
    try:
        program.describe_version(program.find_executable())
    except AuthorError as error:
        if os.environ.get("KILLPOINT_REQUIRE_SERVERS") == "1":
            pytest.fail(str(error), pytrace=False)
        pytest.skip(str(error))


@pytest.fixture(scope="session")
def needs_postgres():
    require(servers.postgres())


@pytest.fixture(scope="session")
def needs_redis():
    require(servers.redis())


@pytest.fixture(scope="session")
def needs_pgbouncer():
    require(servers.pgbouncer("db"))
