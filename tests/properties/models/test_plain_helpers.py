"""A plain model may use the functions and the data of another module."""

from collections import defaultdict
from types import ModuleType

import pytest

from killpoint import Recorder, check


class ReadOnly(dict):
    def __setitem__(self, key, value):
        raise TypeError("the settings are read-only")


class Totals(defaultdict):
    def __init__(self):
        super().__init__(int)


class Unconfigured:
    @property
    def __class__(self):
        raise RuntimeError("the settings are not configured")


@pytest.mark.parametrize("create", [lambda: ReadOnly(rate=1), Totals, Unconfigured], ids=["read-only", "constructor", "proxy"])
@pytest.mark.parametrize(("result", "status"), [(10, "valid"), (11, "invalid")])
def test_a_helper_may_name_any_object(create, result, status):
    pricing = ModuleType("pricing")
    pricing.settings = create()
    exec("def price(count):\n    return 5 * count if count else settings", vars(pricing))
    price = pricing.price

    class Till:
        def quote(self, count):
            return price(count)

    log = Recorder()
    with log.call("c1", "quote", 2) as attempt:
        attempt.result = result
    assert check(log.history(), Till).status == status
