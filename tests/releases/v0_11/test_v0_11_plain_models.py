"""A plain class judges recorded histories and scenarios, also if it uses the functions and the data of another module."""
# ruff: noqa: RUF012, TRY301

from collections import defaultdict
from types import ModuleType

import attrs
import pytest

from killpoint import Cluster, Recorder, Scenario, any_of, any_value, check, operation
from killpoint.properties import Linearizable

LOST = object()


class TooLittle(Exception): ...


class Cards:
    def __init__(self):
        self.funds = {}

    def issue(self, amount):
        card = any_value(unlike=self.funds)
        self.funds[card] = amount
        return card

    def pay(self, card, amount):
        if self.funds.get(card, 0) < amount:
            raise TooLittle
        self.funds[card] -= amount

    def listing(self):
        return self.funds


def judge(model, *calls):
    log = Recorder()
    for number, (function, argument, result) in enumerate(calls):
        try:
            with log.call(f"c{number}", function, argument) as attempt:
                if result is LOST:
                    raise TimeoutError
                if isinstance(result, Exception):
                    attempt.fail(type(result).__name__)
                else:
                    attempt.result = result
        except TimeoutError:
            pass
    return check(log.history(), model).status


@pytest.mark.parametrize(("left", "status"), [(3, "valid"), (1, "invalid")])
def test_a_later_call_shows_a_lost_id(left, status):
    assert judge(Cards, ("issue", 5, LOST), ("pay", ("c7", 2), None), ("listing", None, {"c7": left})) == status


@pytest.mark.parametrize(("amount", "status"), [(6, "valid"), (5, "invalid")])
def test_a_refusal_is_checked(amount, status):
    assert judge(Cards, ("issue", 5, "c7"), ("pay", ("c7", amount), TooLittle())) == status


@pytest.mark.parametrize("error", [ConnectionRefusedError(), TimeoutError()])
def test_a_failure_by_a_fault_has_no_effect(error):
    assert judge(Cards, ("issue", 5, "c7"), ("pay", ("c7", 2), error), ("listing", None, {"c7": 5})) == "valid"


@pytest.mark.parametrize(("second", "status"), [("a", "valid"), ("b", "invalid")])
def test_any_job_may_be_taken_once(second, status):
    class Jobs:
        def __init__(self):
            self.waiting = {"a", "b"}

        def take(self):
            job = any_of(self.waiting)
            self.waiting.remove(job)
            return job

    assert judge(Jobs, ("take", None, "b"), ("take", None, second)) == status


@pytest.mark.parametrize(("count", "status"), [(2, "valid"), (3, "invalid")])
def test_each_key_is_checked_alone(count, status):
    class Counts:
        def __init__(self):
            self.counts = defaultdict(int)

        def add(self, key):
            self.counts[key] += 1
            return self.counts[key]

    assert judge(Linearizable(Counts, per="key"), ("add", "a", 1), ("add", "b", 1), ("add", "a", count)) == status


@pytest.mark.parametrize(("text", "status"), [("5 ct", "valid"), ("6 ct", "invalid")])
def test_an_object_of_attrs_matches_its_text(text, status):
    @attrs.frozen
    class Money:
        cents: int

        def __str__(self):
            return f"{self.cents} ct"

    class Prices:
        def quote(self):
            return Money(5)

    assert judge(Prices, ("quote", None, text)) == status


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

    assert judge(Till, ("quote", 2, result)) == status


@pytest.mark.parametrize(("charges", "status"), [(1, "valid"), (2, "invalid")])
def test_a_scenario_is_judged_by_its_class(charges, status):
    async def serve(host):
        left = 5
        while True:
            message = await host.receive()
            left -= charges * message.body
            message.reply(left)

    class Purse:
        def __init__(self):
            self.left = 5

        def pay(self, amount):
            self.left -= amount
            return self.left

    class Shop(Scenario):
        hosts = {"api": serve}
        properties = [Linearizable(Purse)]

        @operation(amount=[1, 2])
        async def pay(self, client, amount):
            return await client.request("api", amount, timeout=1)

    def pay():
        with Cluster(Shop) as cluster:
            cluster.call("pay", amount=1)

    if status == "valid":
        pay()
    else:
        with pytest.raises(AssertionError, match="pay returns 4"):
            pay()
