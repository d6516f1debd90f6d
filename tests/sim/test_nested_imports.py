"""The sources of an app include the modules that it imports inside any kind of statement."""

import pytest

from killpoint.sim.apps.sources import find_sources


@pytest.mark.parametrize(
    "program",
    [
        "class Store:\n  async def open(self):\n    async with self: import storage",
        "try: pass\nexcept OSError: import storage",
        "try: pass\nfinally: from storage import files",
        "match 1:\n  case 1: import storage",
        "for _ in (): pass\nelse: import storage",
    ],
)
def test_a_nested_import_is_a_source(program, tmp_path):
    script, module = tmp_path / "main.py", tmp_path / "storage.py"
    script.write_text(program)
    module.touch()
    assert find_sources(script) == {script, module}
