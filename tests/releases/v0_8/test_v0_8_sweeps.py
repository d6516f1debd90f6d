"""A crash sweep of a plain script finds each missing sync."""

import pytest

import killpoint

SCRIPT = """
import json
import os


def main():
    with open("state.tmp", "w") as file:
        json.dump({"balance": 100}, file)
        file.flush()
        os.fsync(file.fileno())
    os.replace("state.tmp", "state.json")
    os.fsync(os.open(".", os.O_RDONLY))
    print("saved")


def check(lines):
    if os.path.exists("state.json"):
        with open("state.json") as file:
            json.load(file)
    elif "saved" in lines:
        return "the saved state is missing"
"""


@pytest.fixture
def sweep(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def check_script(source):
        (tmp_path / "store.py").write_text(source)
        killpoint.check_crashes("store.py", jobs=1)

    return check_script


def test_a_safe_update_passes(sweep):
    sweep(SCRIPT)


@pytest.mark.parametrize(
    ("line", "error"),
    [("os.fsync(file.fileno())", "JSONDecodeError"), ('os.fsync(os.open(".", os.O_RDONLY))', "the saved state is missing")],
    ids=["file", "folder"],
)
def test_a_missing_sync_fails(sweep, line, error):
    with pytest.raises(AssertionError, match=error):
        sweep(SCRIPT.replace(line, "pass"))
