"""`Recorder` turns client calls into a history that can be checked."""

import re
from contextlib import suppress
from dataclasses import dataclass, make_dataclass
from datetime import date
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from pathlib import Path
from uuid import UUID

import numpy as np
import pytest

from killpoint import Recorder
from killpoint.checking import ReadError, check
from killpoint.properties import HistoryError, KeyValue, Linearizable, Outcome, Status

DOCS = (Path(__file__).parents[3] / "docs" / "how-to" / "check-a-history.md").read_text(encoding="utf-8")
DOCUMENTED = re.search(r"^```python\n(from concurrent\.futures .*?)^```$", DOCS, re.DOTALL | re.MULTILINE)


class Store:
    """A dictionary that may forget what was put first."""

    def __init__(self, *, forgets: bool) -> None:
        self.values: dict[str, str] = {}
        self.first: dict[str, str] = {}
        self.forgets = forgets

    def put(self, key: str, value: str) -> None:
        self.values[key] = value
        self.first.setdefault(key, value)

    def get(self, key: str) -> str:
        return self.first[key] if self.forgets else self.values[key]


def test_the_documented_test_finds_a_store_that_forgets() -> None:
    assert DOCUMENTED is not None
    names: dict[str, object] = {}
    exec(DOCUMENTED[1], names)
    test = names["test_the_store_is_linearizable"]
    assert callable(test)
    test(Store(forgets=False))
    with pytest.raises(AssertionError, match=r"Linearizable\(KeyValue\) fails: a get returned 'c\d-0'(.|\n)*cannot be placed"):
        test(Store(forgets=True))


def test_an_exception_is_an_unknown_outcome_and_renames_the_process(tmp_path: Path) -> None:
    log = Recorder()
    with pytest.raises(TimeoutError), log.call(1, "put", ("x", [1, {2}])):
        raise TimeoutError("no answer")
    with log.call(1, "get", "x") as attempt:
        attempt.result = [1, {2}]
    with log.call(2, "put", ("x", 3)) as attempt:
        attempt.fail("read only")
    lost, got, refused = log.history().operations
    assert (lost.outcome, lost.error, lost.argument, lost.process) == (Outcome.INFO, "TimeoutError: no answer", ("x", [1, {2}]), "1")
    assert (got.outcome, got.result, got.process) == (Outcome.OK, [1, {2}], "1/2")
    assert (refused.outcome, refused.error) == (Outcome.FAIL, "read only")
    assert Linearizable(KeyValue()).judge(log.history().operations).status is Status.VALID
    assert check(log.history(), "kv").status is Status.VALID
    log.save(tmp_path / "history.jsonl")
    assert check(tmp_path / "history.jsonl", "kv").status is Status.VALID


def test_fail_overrides_a_later_exception() -> None:
    log = Recorder()
    with suppress(ConnectionError), log.call("a", "write", 1) as attempt:
        attempt.fail("not the leader")
        raise ConnectionError
    with log.call("a", "read") as attempt:
        attempt.result = 1
    refused, read = log.history().operations
    assert (refused.outcome, refused.error, read.process) == (Outcome.FAIL, "not the leader", "a")
    verdict = check(log.history(), "register")
    assert verdict.status is Status.INVALID
    assert "write(1) of a ended `fail`, so it surely did not happen" in str(verdict)
    with pytest.raises(TypeError, match="neither true nor false: compare its status"):
        assert verdict


def test_a_recorder_is_checked_like_a_file() -> None:
    """Refused attempts and keys are normalized as they are for a file."""
    log = Recorder()
    for client, function, argument, result in (
        ("a", "write", ("x", 1), None),
        ("b", "cas", ("x", 1, 2), True),
        ("c", "cas", ("x", 1, 3), False),
        ("a", "read", ("x", None), ("x", 2)),
    ):
        with log.call(client, function, argument) as attempt:
            attempt.result = result
    assert check(log.history(), "cas-register").status is Status.VALID
    with pytest.raises(ReadError, match="the history: there is no operation push or pop here, only write, cas, read"):
        check(log.history(), "stack")


@dataclass
class Document:
    """A sample result type."""

    name: str
    pages: list[int]


class Colour(Enum):
    """A sample stored value."""

    RED = 1


@pytest.mark.parametrize(
    ("value", "recorded"),
    [
        (UUID(int=1), "00000000-0000-0000-0000-000000000001"),
        (Decimal("1.50"), Fraction(3, 2)),
        (Decimal("5.0"), 5),
        (date(2020, 2, 29), "2020-02-29"),
        (Colour.RED, 1),
        (Document("a", [1, 2]), ("a", (1, 2))),
        ({"b": {1, 2}, "a": None}, (("a", None), ("b", (1, 2)))),
        (np.arange(3), (0, 1, 2)),
    ],
)
def test_without_types_common_objects_become_tuples_and_scalars(value: object, recorded: object, tmp_path: Path) -> None:
    log = Recorder(keep_types=False)
    with log.call("a", "write", value):
        pass
    with log.call("a", "read") as attempt:
        attempt.result = value
    assert log.history().operations[1].result == recorded
    log.save(tmp_path / "history.jsonl")
    assert check(tmp_path / "history.jsonl", "register").status is Status.VALID


def test_an_unsupported_value_raises_at_once_and_leaves_the_history_valid() -> None:
    log = Recorder()
    with pytest.raises(HistoryError, match="is not a value: use numbers"), log.call("a", "write", object):
        pass
    with pytest.raises(HistoryError, match="cannot be recorded"), log.call("a", "read") as attempt:
        attempt.result = object()
    with log.call("a", "read"):
        pass
    assert [one.outcome for one in log.history().operations] == [Outcome.INFO, Outcome.OK]


@pytest.mark.parametrize("is_frozen", [True, False])
@pytest.mark.parametrize("wrap", [lambda item: item, lambda item: [item], lambda item: {"state": item}])
@pytest.mark.parametrize(("read", "status"), [("Paid", "valid"), ("Cancelled", "invalid")])
def test_kept_types_distinguish_records_with_equal_fields(tmp_path, is_frozen, wrap, read, status):
    kinds = {name: make_dataclass(name, ["order"], frozen=is_frozen) for name in ("Paid", "Cancelled")}
    log = Recorder(keep_types=True)
    with log.call("c1", "write", wrap(kinds["Paid"](7))):
        pass
    with log.call("c1", "read") as attempt:
        attempt.result = wrap(kinds[read](7))
    log.save(tmp_path / "history.jsonl")
    assert check(log, "register").status == check(tmp_path / "history.jsonl", "register").status == status
