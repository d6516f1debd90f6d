"""Older releases of PostgreSQL get the settings that they know, and their logs show their roles."""

from pathlib import Path

import pytest

from killpoint import servers
from killpoint.sim.servers import postgres

CHANGED = {"--wal_keep_segments=64", "--wal_keep_size=64MB", "--recovery_init_sync_method=syncfs"}


@pytest.mark.parametrize(
    ("version", "settings"),
    [("12.3", {"--wal_keep_segments=64"}), ("13.1", {"--wal_keep_size=64MB"}), ("14.0", CHANGED - {"--wal_keep_segments=64"})],
)
def test_a_release_gets_only_the_defaults_that_it_knows(version, settings, monkeypatch):
    monkeypatch.setattr(postgres, "read_version", lambda _: version)
    assert CHANGED.intersection(servers.postgres().build_command(Path("postgres"))) == settings


@pytest.mark.parametrize("spelling", ["read only", "read-only"])
def test_both_spellings_show_a_replica(spelling):
    assert servers.postgres().find_role(f"LOG:  database system is ready to accept {spelling} connections") == "replica"
