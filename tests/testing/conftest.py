import pytest


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(autouse=True)
def unhurried_shrinking(monkeypatch):
    """Keep the size of a shrunk failure from depending on the machine's speed."""
    monkeypatch.setenv("KILLPOINT_SHRINKING", "3600")
