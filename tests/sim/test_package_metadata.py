"""Hosts read the metadata of packages outside `site-packages`, as after `pip install --target`."""

import pytest
from sim_apps import play

from killpoint import app


@pytest.mark.parametrize("file", ["vendor-1.2.dist-info/METADATA", "vendor.egg-info/PKG-INFO"])
def test_a_package_in_any_folder_finds_its_version(write, tmp_path, monkeypatch, file):
    write(f"target/{file}", "Name: vendor\nVersion: 1.2\n")
    write("target/vendor/__init__.py", "import importlib.metadata\nversion = importlib.metadata.version('vendor')")
    monkeypatch.syspath_prepend(tmp_path / "target")
    script = write("project/script.py", "import vendor\nprint(vendor.version)")
    assert play({"a": app(script)}) == {"a": ["1.2"]}
