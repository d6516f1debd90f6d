"""Small indexes for tests, and their expected search results."""

import subprocess
import sys
from pathlib import Path

import numpy as np

from killpoint.model.shardex import Config, Posting, Shardex

SMALL = Config(vector_size=6, shard_size=20, pending=15, segment_size=512)
VECTORS = np.random.default_rng(7).normal(size=(200, SMALL.vector_size))


def posting(document: int, start: int = 0) -> Posting:
    return Posting(document, start, 1, VECTORS[document], f"d{document}")


def made(directory: Path, documents: range = range(100), config: Config = SMALL) -> Shardex:
    """Create an index with these documents, a few per transaction."""
    index = Shardex.create(directory, config)
    for first in range(documents.start, documents.stop, 7):
        index.add_postings([posting(document) for document in range(first, min(first + 7, documents.stop))])
    return index


def nearest(vector: np.ndarray, documents: set[int]) -> list[int]:
    """Rank these documents by their cosine with a vector, using brute force."""
    units = VECTORS / np.linalg.norm(VECTORS, axis=1)[:, None]
    return sorted(documents, key=lambda document: -float(units[document] @ vector))


def documents_in(index: Shardex) -> list[int]:
    """Return all documents, ordered by distance from an arbitrary vector."""
    return [found.document for found in index.search(VECTORS[0], 1000, exact=True)]


def crash(directory: Path, work: str) -> None:
    """Run code on the index in a child process that exits without closing it."""
    code = f"""
import os, sys
sys.path.insert(0, {str(Path(__file__).parent)!r})
from indexes import *
index = Shardex.open({str(directory)!r})
{work}
os._exit(1)
"""
    assert subprocess.run([sys.executable, "-c", code], check=False, capture_output=True).returncode == 1
