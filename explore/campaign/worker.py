"""A process that runs batches for a worker of a cluster: one line of JSON on standard input for each, and one on standard output.

It ends when its standard input does, which is when the worker has gone.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path

import msgspec

from .batch import Campaign, run_for_parent


def main(folder: str) -> None:
    """Serve until nobody asks."""
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # what a module prints when it is imported is no answer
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
        except Exception as error:  # noqa: BLE001  # whatever it is, it is told
            answer = str(error), None  # type: ignore[assignment]  # one or the other
        answers.write(msgspec.json.encode(answer) + b"\n")
        answers.flush()


if __name__ == "__main__":
    main(sys.argv[1])
