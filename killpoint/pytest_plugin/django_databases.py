"""Give each run of a marked test its own copy of the SQLite test databases that pytest-django has set up.  PYTEST_DONT_REWRITE

Those databases are outside the host.  The copy has the name in Django's settings, so the connections of all the host's threads find it.
It includes the uncommitted rows of `setUpTestData`.
"""

import sqlite3
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from ..explore.marked.body import PerRunFixture
from ..sim.interpose import current as running
from ..testing.marked import NotExploredError

__all__ = ["copy_databases", "use_private_files"]

__tracebackhide__ = True

_FOLDER = "/var/lib/django"  # on the host's disk


def use_private_files(config: pytest.Config) -> None:
    """Move the files of the SQLite test databases to a temporary folder, before Django creates them.

    A session that loads a test for a replay needs this.  Django would otherwise delete the files of the session that has started it.
    """
    folder = tempfile.TemporaryDirectory(prefix="killpoint-django-")
    config.add_cleanup(folder.cleanup)
    for number, connection in enumerate(_list_test_files()):
        connection.settings_dict["TEST"]["NAME"] = str(Path(folder.name, f"{number}.sqlite3"))


@contextmanager
def copy_databases(item: pytest.Function, fixtures: list[PerRunFixture]) -> Iterator[list[PerRunFixture]]:
    """Yield the fixture that copies the test's databases into the host, or an empty list if the test has none.

    Inside the block, each test database in a file has a name that is the same in every process, so that a replay is identical.

    Raises:
        NotExploredError: A database is on a server.
    """
    aliases = _list_aliases(item, fixtures)
    if not aliases:
        yield []
        return
    connections = import_module("django.db").connections
    used = [connections[alias] for alias in (connections if aliases == "__all__" else sorted(aliases))]
    contents = [_read_image(connection) for connection in used]
    renamed = {str(each.settings_dict["TEST"]["NAME"]): f"{_FOLDER}/{each.alias}.sqlite3" for each in _list_test_files()}
    with pytest.MonkeyPatch.context() as patch:
        _sort_flushes(patch)
        for connection in connections.all():  # a mirror has the file of another database
            name = str(connection.settings_dict["NAME"])
            if name in renamed:
                patch.setitem(connection.settings_dict, "NAME", renamed[name])
        images = {str(connection.settings_dict["NAME"]): image for connection, image in zip(used, contents, strict=True)}
        yield [PerRunFixture("the copy of Django's test databases", partial(_write_images, images), {})]


def _sort_flushes(patch: pytest.MonkeyPatch) -> None:
    """Let Django empty its tables by name after a test.  It uses the order of a set, so its writes would depend on the hash seed."""
    operations = import_module("django.db.backends.sqlite3.operations").DatabaseOperations
    execute = operations.execute_sql_flush
    patch.setattr(operations, "execute_sql_flush", lambda self, sql_list: execute(self, sorted(sql_list)))


def _list_test_files() -> Iterator[Any]:
    """Yield the connections whose test database is a SQLite file."""
    for connection in import_module("django.db").connections.all():
        name = connection.settings_dict["TEST"]["NAME"]
        if connection.vendor == "sqlite" and name and not connection.creation.is_in_memory_db(name):
            yield connection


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


def _read_image(connection: Any) -> bytearray:
    """Return the content of a database."""
    if connection.vendor != "sqlite":
        where = f"Django's test database {connection.alias!r} is on a real {connection.display_name} server, which a host cannot reach"
        raise NotExploredError.for_unsupported(f"{where}; use SQLite in the settings of this session")
    name = str(connection.settings_dict["NAME"])
    with ExitStack() as stack:
        source = connection.connection or stack.enter_context(closing(sqlite3.connect(name, uri=True)))
        if source.execute("PRAGMA page_count").fetchone() == (0,):
            return bytearray()
        image = bytearray(source.serialize())
    image[18:20] = b"\x01\x01"  # turns write-ahead logging off, which a database in memory cannot have
    return _remove_migration_times(image)


def _remove_migration_times(image: bytearray) -> bytearray:
    """Return the image without the real times at which Django has applied its migrations.  They would change the digest of a run."""
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        database.deserialize(image)
        if database.execute("SELECT 1 FROM sqlite_master WHERE name = 'django_migrations'").fetchone():
            database.execute("PRAGMA secure_delete = ON")  # VACUUM would need the functions that Django's indexes call
            database.execute("UPDATE django_migrations SET applied = '2000-01-01 00:00:00'")
        return bytearray(database.serialize())


def _write_images(images: Mapping[str, bytearray]) -> Iterator[None]:
    """Create the databases in the host.  One in memory lasts only while a connection to it is open."""
    machine = running.machine()
    assert machine is not None
    # A replay has no earlier tests, which advance the sequences.  The digest omits the bytes, as it does for a database in memory.
    machine.world.event_log.ignore_contents(_FOLDER)
    with ExitStack() as stack:
        for name, image in images.items():
            if not name.startswith("file:"):
                Path(name).parent.mkdir(parents=True, exist_ok=True)
            target = stack.enter_context(closing(sqlite3.connect(name, uri=True)))
            if image:
                with closing(sqlite3.connect(":memory:")) as source:
                    source.deserialize(image)
                    source.backup(target)
        yield
        for connection in import_module("django.db").connections.all(initialized_only=True):
            if connection.connection is not None:
                connection.connection.close()  # Django never closes a connection to a database in memory
                connection.connection = None
