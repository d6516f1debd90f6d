"""The implementation of each `shardex` subcommand."""

import json
import os
from argparse import Namespace
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

import msgspec

from ..creation import write_new_index
from ..errors import DirectoryError, InputError, StorageError
from ..importing import document_id, read_vectors, stream_postings
from ..index import Shardex, explain_os_error
from ..names import escape, quote_name, unquote_name
from ..postings import Rows, Vectors, as_vectors
from ..recovery import CrashRecovery
from ..replay import Progress
from ..search import Found
from ..settings import Config
from ..verification import Verifier
from .arguments import FAILED, GOOD
from .output import progress_bars, show

__all__ = ["COMMANDS"]


def _read_all_postings(files: Sequence[Path], size: int | None, first: int | None, tell: Progress) -> Rows:
    """Read the postings of all files.  Doing so before any write means that bad input changes nothing."""

    def stream_files() -> Iterator[Rows]:
        nonlocal size, first
        for path in files:
            for rows in stream_postings(path, size, first=first, told=partial(tell, f"read {path.name}")):
                size, first = rows.vectors.shape[1], None if first is None else first + len(rows)
                yield rows

    rows = Rows.collect(stream_files())
    try:
        rows.check_unique()
    except InputError as error:
        raise InputError(f"{', '.join(map(str, files))}: {error} (postings are counted from 0)") from None
    return rows


def _show_lines(options: Namespace, document: Mapping[str, object], lines: Sequence[str]) -> None:
    """Print a result.  File names in it are escaped, so that each line stays one."""
    show(options, document, "\n".join(map(escape, lines)))


def _run_build(options: Namespace) -> int:
    with progress_bars() as tell:
        if (options.index / "manifest").exists():
            raise DirectoryError(f"there is an index in {options.index} already: use `shardex add`, or choose another directory")
        rows = _read_all_postings(options.files, None, options.first, tell)
        config = Config(vector_size=rows.vectors.shape[1], shard_size=options.shard_size, slop=options.slop)
        try:
            write_new_index(options.index, config, rows, tell)
        except OSError as error:
            raise explain_os_error(options.index, error) from error
        with Shardex.open(options.index, progress=tell) as index:
            shards = len(index.view.parts)
    show(
        options,
        {"postings": len(rows), "vector_size": config.vector_size, "shards": shards},
        f"{escape(str(options.index))}: {len(rows)} postings of {config.vector_size} numbers in {shards} shards",
    )
    return GOOD


def _run_add(options: Namespace) -> int:
    with progress_bars() as tell, Shardex.open(options.index, progress=tell) as index:
        before = len(index)
        rows = _read_all_postings(options.files, index.config.vector_size, options.first, tell)
        number = index.add_postings(rows, replace=options.replace)
        after = len(index)
    replaced = before + len(rows) - after
    show(
        options,
        {"added": len(rows), "replaced": replaced, "transaction": number, "postings": after},
        f"added {len(rows)} postings, replacing {replaced}; the index now has {after}",
    )
    return GOOD


def _run_search(options: Namespace) -> int:
    index = Shardex.open(options.index, read_only=True)
    vectors = _read_queries(options.query, index.config.vector_size)
    answers = [index.search(vector, options.k, options.slop, exact=options.exact) for vector in vectors]
    found = [[_result_to_json(one) for one in answer] for answer in answers]
    lines = []
    for number, answer in enumerate(found):
        lines += [f"vector {number}"] if len(found) > 1 else []
        lines += [_format_result(one) for one in answer]
    show(options, {"found": found[0]} if len(found) == 1 else {"answers": found}, "\n".join(lines) or "no results: the index is empty")
    return GOOD


def _read_queries(query: str, size: int) -> Vectors:
    """Return the query vectors, from a JSON list or from the file that `query` names."""
    if not query.lstrip().startswith("["):
        return read_vectors(Path(query), size)
    try:
        vector = json.loads(query)
    except RecursionError:
        raise InputError(f"the vector {query[:40]!r} is not a list of numbers: it is nested too deeply") from None
    except ValueError as error:
        raise InputError(f"the vector {query[:40]!r} is not a list of numbers: {error}") from None
    return as_vectors([vector], size)


def _format_result(one: Mapping[str, object]) -> str:
    where = f"  {one['start']}+{one['length']}" if one["length"] else ""
    return f"{one['score']:.4f}  {quote_name(str(one['document']))}{where}"


def _result_to_json(found: Found) -> Mapping[str, object]:
    return {"document": found.name or str(found.document), "start": found.start, "length": found.length, "score": round(found.score, 6)}


def _run_remove(options: Namespace) -> int:
    # An ASCII locale leaves the bytes of other characters undecoded.
    names = [os.fsencode(name).decode(errors="surrogateescape") for name in options.documents]
    documents = [document_id(unquote_name(name)) for name in names]
    with progress_bars() as tell, Shardex.open(options.index, progress=tell) as index:
        removed = index.remove_documents(documents)
        left = len(index)
    show(options, {"removed": removed, "postings": left}, f"removed {removed} postings; {left} are left")
    return GOOD


def _run_recover(options: Namespace) -> int:
    config = None if options.vector_size is None else Config(vector_size=options.vector_size)
    recovery = CrashRecovery(options.index, config, strict=options.strict)
    found = recovery.detect_crash()
    with progress_bars() as tell, recovery.recover(tell) as index:
        postings, transactions = len(index), index.transactions
        wrong = () if recovery.statistics.consistent else recovery.validate_consistency(index)
    done = recovery.statistics
    lost = [str(one) for one in done.lost]
    lines = [*found, *([done.torn] if done.torn else []), *(f"LOST {one}" for one in lost), *(f"WRONG {one}" for one in wrong)]
    lines += [f"not checked: {one}" for one in done.unchecked]
    lines.append(f"replayed {done.replayed} transactions from {done.segments} segments; {done.skipped} were already in shards")
    times = ", ".join(f"{name} {took:.2f} s" for name, took in done.seconds.items())
    lines.append(f"{postings} postings after {transactions} transactions; {times}")
    counts = {"postings": postings, "transactions": transactions}
    document = {"found": found, **counts, "wrong": wrong, **msgspec.to_builtins(done), "lost": lost}
    _show_lines(options, document, lines)
    if done.unflushed:
        raise StorageError(f"the recovery is not finished, because {done.unflushed}; free some space and repeat it")
    return FAILED if lost or wrong else GOOD


def _run_verify(options: Namespace) -> int:
    with progress_bars() as tell:
        found = Verifier(options.index).run(tell)
    wrong, lost = found.wrong, [str(one) for one in found.lost]
    verdict = "no problems found"
    if wrong:
        verdict = "1 problem found" if len(wrong) == 1 else f"{len(wrong)} problems found"
    elif lost:
        verdict = "consistent, but an earlier recovery dropped data"
    elif found.unchecked:
        verdict = "no problems found, but some checks were not possible"
    lines = [*wrong, *(f"not checked: {one}" for one in found.unchecked), *(f"dropped by an earlier recovery: {one}" for one in lost)]
    document = {"consistent": not wrong, "wrong": wrong, "unchecked": found.unchecked, "lost": lost, "postings": found.postings}
    _show_lines(options, document, [*lines, f"{found.postings} postings in {found.shards} shards: {verdict}"])
    return FAILED if wrong else GOOD


def _run_stats(options: Namespace) -> int:
    stats = msgspec.to_builtins(Shardex.open(options.index, read_only=True).stats())
    width = max(map(len, stats))
    lines = [f"{name:{width}}  {value}" for name, value in stats.items() if name != "lost"]
    _show_lines(options, stats, [*lines, *(f"{'lost':{width}}  {one}" for one in stats["lost"])])
    return GOOD


COMMANDS: Mapping[str, Callable[[Namespace], int]] = {
    "build": _run_build,
    "add": _run_add,
    "search": _run_search,
    "remove": _run_remove,
    "recover": _run_recover,
    "verify": _run_verify,
    "stats": _run_stats,
}
