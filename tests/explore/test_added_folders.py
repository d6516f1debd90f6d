"""The folders of a saved test come first in a replay, but an installed one does not overtake `PYTHONPATH`."""

import sys

from killpoint.explore.support import import_path


def test_an_installed_folder_keeps_its_place(tmp_path, monkeypatch):
    given, editable, new = folders = [tmp_path / name for name in ("given", "editable", "new")]
    for folder in folders:
        folder.mkdir()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(import_path, "_added", set())
    monkeypatch.setattr(sys, "path", [str(given), str(editable), str(tmp_path)])
    import_path.add_folders([new, tmp_path, editable])
    assert sys.path == list(map(str, (new, tmp_path, given, editable)))
