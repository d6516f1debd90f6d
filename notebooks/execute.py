"""Execute the notebooks beside this file: `python notebooks/execute.py OUT [NAME.ipynb ...]` writes them, with their output, to the folder OUT.

Without names it executes all.
With `notebooks` as OUT it updates the stored copies.  It exits with 1 if a cell raises.  Each notebook runs in a temporary folder.
"""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import nbformat
from nbclient import NotebookClient
from nbclient.exceptions import CellExecutionError, CellTimeoutError, DeadKernelError

NOTEBOOKS = Path(__file__).resolve().parent
TIMEOUT = 900
"""Seconds of real time that a cell may take."""


def execute(path: Path, out: Path) -> bool:
    """Run one notebook in a kernel of this interpreter and write the result.  Return True if every cell succeeded.

    A failed notebook is written too, so that its traceback can be read, but it never replaces the stored copy.
    """
    notebook = nbformat.read(path, as_version=4)  # type: ignore[no-untyped-call]
    target, worked = out / path.name, True
    print(f"executing {path.name}", flush=True)
    with TemporaryDirectory() as folder:
        resources = {"metadata": {"path": folder}}
        client = NotebookClient(
            notebook, timeout=TIMEOUT, kernel_name="python3", record_timing=False, coalesce_streams=True, resources=resources
        )
        try:
            client.execute()
        except (CellExecutionError, CellTimeoutError, DeadKernelError) as error:
            print(f"{path.name}: {error}", file=sys.stderr)
            worked = False
    if worked or target.resolve() != path:
        draft = target.with_suffix(".tmp")
        text = nbformat.writes(notebook)  # type: ignore[no-untyped-call]
        # Stacks name files by their full paths, which differ between checkouts.
        draft.write_text(text.replace(f"{NOTEBOOKS.parent}/", "") + "\n", encoding="utf-8")
        draft.replace(target)
    return worked


def main() -> int:
    """Execute the chosen notebooks and return the exit code."""
    known = sorted(path.name for path in NOTEBOOKS.glob("*.ipynb"))
    names = sys.argv[2:] or known
    if len(sys.argv) < 2 or sys.argv[1].startswith("-") or not set(names) <= set(known):
        print(f"usage: {sys.argv[0]} OUT [{' | '.join(known)} ...]", file=sys.stderr)
        return 3
    out = Path(sys.argv[1])
    out.mkdir(parents=True, exist_ok=True)
    worked = [execute(NOTEBOOKS / name, out) for name in names]
    return 0 if all(worked) else 1


if __name__ == "__main__":
    sys.exit(main())
