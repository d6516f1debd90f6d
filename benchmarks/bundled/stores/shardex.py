"""Shardex in a process of its own, which takes one JSON request per line of its standard input."""

import json
import sys
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from benchmarks.bundled.stores.store import Store
from killpoint.model.shardex import Config, Posting, Shardex

VECTOR_SIZE = 128
CENTERS = np.random.default_rng(1).standard_normal((1000, VECTOR_SIZE), np.float32)


class ShardexStore(Store):
    """An index with one posting per key."""

    writes = 24_000
    description = f"a write is one posting of {VECTOR_SIZE} elements, 1,000 per transaction"

    def start(self) -> None:
        """Start the process that opens the index."""
        # numpy's idle threads spin, which would count as CPU time.
        self._process = self.run_module(__name__, str(self.folder), environment={"OPENBLAS_NUM_THREADS": "1"})

    def change(self, written: Sequence[int], deleted: Sequence[int]) -> None:
        """Add postings with new vectors in one transaction, and remove documents in another."""
        self._ask("change", list(written), list(deleted))

    def has_key(self, key: int) -> bool:
        """Search the key's cluster, and return whether the key is among the results."""
        return bool(self._ask("find", key))

    def _ask(self, *request: object) -> object:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(json.dumps(request), file=self._process.stdin, flush=True)
        answer = self._process.stdout.readline()
        if not answer:
            raise SystemExit(f"the process of the index in {self.folder} has exited")
        return json.loads(answer)


def serve(folder: Path) -> None:
    """Open or create an index, and answer requests until standard input ends."""
    random = np.random.default_rng(2)
    index = Shardex.open(folder) if folder.exists() else Shardex.create(folder, Config(vector_size=VECTOR_SIZE))
    with index:
        for line in sys.stdin:
            match json.loads(line):
                case ["change", written, deleted]:
                    noise = random.standard_normal((len(written), VECTOR_SIZE), np.float32)
                    vectors = CENTERS[np.array(written) % len(CENTERS)] + 0.6 * noise
                    index.add_postings(Posting(key, 0, 1, vector) for key, vector in zip(written, vectors, strict=True))
                    answer = index.remove_documents(deleted)
                case ["find", key]:
                    cluster = index.search(CENTERS[key % len(CENTERS)], k=len(index) // len(CENTERS) + 1)
                    answer = any(found.document == key for found in cluster)
            print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    serve(Path(sys.argv[1]))
