"""The import path in a schedule file belongs to the checkout that replays it."""

import json
import shutil
import sys

from killpoint.explore.support import import_path
from killpoint.explore.support.options import ExploreOptions, use


def test_a_file_saved_from_a_subfolder_imports_from_its_own_checkout(tmp_path, monkeypatch):
    first, second = tmp_path / "first", tmp_path / "second"
    for name in ("src/app.py", "tests/test_app.py", "pytest.ini"):
        (first / name).parent.mkdir(parents=True, exist_ok=True)
        (first / name).touch()
    monkeypatch.chdir(first / "tests")
    monkeypatch.setattr(import_path, "_added", set())
    monkeypatch.syspath_prepend(first / "src")
    with use(ExploreOptions(node="test_app.py")):
        notes = import_path.note_import_path()
    (first / "tests/saved.json").write_text(json.dumps({"scenario": "test_app.py:App", "made_by": notes}))
    shutil.copytree(first, second)
    monkeypatch.chdir(second)
    import_path.restore_import_path(second / "tests/saved.json")
    assert sys.path[0] == str(second / "src")
