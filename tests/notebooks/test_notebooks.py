"""The stored notebooks can be read without running them, and `execute.py` notices a broken one.  CI executes the notebooks themselves."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

pytest.importorskip("nbformat")

import nbformat

FOLDER = Path(__file__).resolve().parents[2] / "notebooks"
NOTEBOOKS = sorted(FOLDER.glob("*.ipynb"))

PUBLIC = {"killpoint", "killpoint.explore.shrink", "killpoint.tables", "killpoint.properties"}
PUBLIC |= {f"killpoint.properties.{name}" for name in ("graph", "readers", "writers")}
PUBLIC |= {f"killpoint.model.civictrust.{name}" for name in ("causality", "scenario")}


def code_cells(path: Path) -> list[nbformat.NotebookNode]:
    return [cell for cell in nbformat.read(path, as_version=4).cells if cell.cell_type == "code"]


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda path: path.stem)
def test_a_notebook_is_stored_with_the_output_of_one_clean_run(path: Path) -> None:
    cells = code_cells(path)
    assert [cell.execution_count for cell in cells] == list(range(1, len(cells) + 1))
    outputs = [output for cell in cells for output in cell.outputs]
    assert not [output for output in outputs if output.output_type == "error" or output.get("name") == "stderr"]
    assert any("image/png" in output.get("data", {}) for output in outputs)
    assert path.stat().st_size < 400_000


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda path: path.stem)
def test_a_notebook_uses_only_the_public_interface(path: Path) -> None:
    source = "\n".join(cell.source for cell in code_cells(path))
    assert set(re.findall(r"^(?:from|import) (killpoint[\w.]*)", source, re.MULTILINE)) <= PUBLIC
    assert not re.search(r"\._\w|\.world\b", source)


IN_A_CELL = """
import msgspec, killpoint

class Answer(msgspec.Struct, frozen=True):
    text: str

async def echo(host):
    while True:
        (await host.receive()).reply(Answer("hello"))

class Echo(killpoint.Scenario):
    hosts = {"n1": echo}

    @killpoint.operation()
    async def ask(self, client):
        return await client.request("n1", "ask", timeout=0.1)

sample = killpoint.sample(Echo, runs=4, jobs=2)
assert Answer("hello") in sample.operations["result"].tolist()
"""


@pytest.mark.slow
def test_a_cell_can_sample_in_parallel_and_a_cell_that_raises_fails_the_command(tmp_path: Path) -> None:
    (tmp_path / "execute.py").write_bytes((FOLDER / "execute.py").read_bytes())
    cells = [nbformat.v4.new_code_cell(source) for source in (IN_A_CELL, "1 / 0")]
    nbformat.write(nbformat.v4.new_notebook(cells=cells), tmp_path / "broken.ipynb")
    command = [sys.executable, str(tmp_path / "execute.py"), str(tmp_path / "out")]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "broken.ipynb" in done.stderr
    assert "ZeroDivisionError" in done.stderr
    (progress,) = code_cells(tmp_path / "out" / "broken.ipynb")[0].outputs
    assert "4/4 runs" in progress.data["text/plain"]
