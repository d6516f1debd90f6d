"""A model whose answers depend on the hash seed is faulty under every seed."""

import pytest

from killpoint import Recorder, any_of, check
from killpoint.properties import HistoryError

pytestmark = pytest.mark.medium

NAMES = frozenset({"ann", "bob"})


def pick_in_a_loop(names):
    for name in names:
        return name
    return None


class First:
    def pick(self):
        return next(iter({"ann", "bob"}))


class Popped:
    def pick(self):
        return set(NAMES).pop()


class Unpacked:
    def pick(self):
        first, _ = NAMES
        return first


class Tied:
    def pick(self):
        return min(NAMES, key=len)


class Helped:
    def pick(self):
        return pick_in_a_loop(NAMES)


class Prepared:
    def __init__(self):
        self.free = [*NAMES]

    def pick(self):
        return self.free[0]


class Sorted(Prepared):
    def pick(self):
        return min(self.free)


class Free:
    def pick(self):
        return any_of(list(NAMES))


def record(result):
    log = Recorder()
    with log.call("c1", "pick") as attempt:
        attempt.result = result
    return log.history()


@pytest.mark.parametrize("result", sorted(NAMES))
@pytest.mark.parametrize("model", [First, Popped, Unpacked, Tied, Helped, Prepared])
def test_a_pass_and_a_violation_both_become_an_error(model, result):
    code = model.pick.__code__
    with pytest.raises(HistoryError, match="returns 'ann' or returns 'bob', so it depends on the order of a set"):
        check(record(result), model)
    assert model.pick.__code__ is code


@pytest.mark.parametrize(("model", "result", "status"), [(Sorted, "ann", "valid"), (Sorted, "bob", "invalid"), (Free, "bob", "valid")])
def test_an_order_that_no_answer_shows_is_harmless(model, result, status):
    assert check(record(result), model).status == status
