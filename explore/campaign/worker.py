"""The child process that runs batches for a dask worker.

It reads one line of JSON per batch from standard input, and writes one line to standard output.  It exits at the end of its input, so it
does not outlive the worker.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path

import msgspec

from .batch import Campaign, run_for_parent


def main(folder: str) -> None:
    """Run batches in `folder` until standard input is closed."""
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # keep the output of imported modules out of the protocol
    with suppress(OSError):  # without the caller's folder, the scenario is looked for in the worker's
        started_in = str(Path.cwd())
        os.chdir(folder)
        if sys.path[0] == started_in:  # `python -m` put it first, where its modules would hide the caller's
            del sys.path[0]
    sys.path.append(folder)
    for line in sys.stdin.buffer:
        campaign, first, examples = msgspec.json.decode(line, type=tuple[Campaign, int, int])
        try:
            answer = "", run_for_parent(campaign, first, examples)
        except Exception as error:  # noqa: BLE001  # every error is reported to the parent
            answer = str(error), None  # type: ignore[assignment]  # either an error or a batch
        answers.write(msgspec.json.encode(answer) + b"\n")
        answers.flush()


if __name__ == "__main__":
    main(sys.argv[1])
