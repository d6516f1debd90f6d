"""Give each run of a marked test its own copy of the SQLite test databases that pytest-django has set up.  PYTEST_DONT_REWRITE

Those databases are outside the host.  The copy has the same name, so the connections of all the host's threads find it.  It includes
the uncommitted rows of `setUpTestData`.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from ..explore.marked.body import PerRunFixture
from ..testing.marked import NotExploredError

__all__ = ["copy_databases"]

__tracebackhide__ = True


def copy_databases(item: pytest.Function, fixtures: list[PerRunFixture]) -> list[PerRunFixture]:
    """Return the fixture that copies the test's databases into the host, or an empty list if the test has none.

    Raises:
        NotExploredError: A database is on a server.
    """
    aliases = _list_aliases(item, fixtures)
    if not aliases:
        return []
    connections = import_module("django.db").connections
    images = dict(_read_image(connections[alias]) for alias in (connections if aliases == "__all__" else sorted(aliases)))
    return [PerRunFixture("the copy of Django's test databases", partial(_write_images, images), {})]


def _list_aliases(item: pytest.Function, fixtures: list[PerRunFixture]) -> Any:
    """Return the names of the databases that the test may use, or `"__all__"`."""
    if any(kind.__module__ == "django.test.testcases" for kind in type(item.instance).__mro__):
        case: Any = item.instance
        if getattr(case, "_pre_setup_ran_eagerly", False):  # `setUpClass` has begun the first test outside, but each run begins anew
            type(case)._pre_setup_ran_eagerly = False
            case._post_teardown()
        return case.databases
    if not any(fixture.name == "_django_db_helper" for fixture in fixtures):
        return ()
    marker = item.get_closest_marker("django_db")
    return (marker is not None and marker.kwargs.get("databases")) or ("default",)


def _read_image(connection: Any) -> tuple[str, bytearray]:
    """Return the name and the content of a database."""
    if connection.vendor != "sqlite":
        where = f"Django's test database {connection.alias!r} is on a real {connection.display_name} server, which a host cannot reach"
        raise NotExploredError.for_unsupported(f"{where}; use SQLite in the settings of this session")
    name = str(connection.settings_dict["NAME"])
    with ExitStack() as stack:
        source = connection.connection or stack.enter_context(closing(sqlite3.connect(name, uri=True)))
        is_empty = source.execute("PRAGMA page_count").fetchone() == (0,)
        return name, bytearray() if is_empty else bytearray(source.serialize())


def _write_images(images: Mapping[str, bytearray]) -> Iterator[None]:
    """Create the databases in the host.  One in memory lasts only while a connection to it is open."""
    with ExitStack() as stack:
        for name, image in images.items():
            if not name.startswith("file:"):
                Path(name).parent.mkdir(parents=True, exist_ok=True)
            target = stack.enter_context(closing(sqlite3.connect(name, uri=True)))
            if image:
                image[18:20] = b"\x01\x01"  # turns write-ahead logging off, which a database in memory cannot have
                with closing(sqlite3.connect(":memory:")) as source:
                    source.deserialize(image)
                    source.backup(target)
        yield
        for connection in import_module("django.db").connections.all(initialized_only=True):
            if connection.connection is not None:
                connection.connection.close()  # Django never closes a connection to a database in memory
                connection.connection = None
