"""Fixtures for tests of apps that are process hosts.  They skip without a C compiler, and fail instead if KILLPOINT_REQUIRE_SERVERS is 1."""

import textwrap

import pytest

from killpoint import app


@pytest.fixture(autouse=True, scope="session")
def _needs_library(preloaded_library):
    pass


@pytest.fixture
def script(tmp_path):
    """Return a function that writes a program into a new project, and returns its app."""

    def write(source, name="main.py", **options):
        path = tmp_path / "project" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(textwrap.dedent(source), encoding="utf-8")
        return app(path, process=True, **options)

    return write
