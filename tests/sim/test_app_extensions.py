"""An app's own package can contain a C extension."""

import shutil
import sys
from importlib.util import find_spec

import pytest

from killpoint import app
from killpoint.sim.world import World


def test_a_package_imports_its_extension_while_it_is_being_imported(tmp_path):
    extension = find_spec("_lsprof")
    if not extension.has_location:
        pytest.skip("this Python has no extension module to copy")
    package = tmp_path / "compiled"
    package.mkdir()
    shutil.copy(extension.origin, package)
    (package / "__init__.py").write_text("from ._lsprof import Profiler\n")
    (tmp_path / "main.py").write_text("import compiled, time\nprint(compiled.Profiler.__name__)\ntime.sleep(9)\n")
    world = World({"n1": app(str(tmp_path / "main.py"))})
    try:
        world.boot()
        world.advance(1)
        assert [line.text for line in world.event_log.logs] == ["Profiler"]
    finally:
        world.tear_down()
        sys.modules.pop("compiled._lsprof", None)
