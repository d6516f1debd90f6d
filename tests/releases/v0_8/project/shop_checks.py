"""The shop's tests.  They only replay their saved failures."""

import threading
from contextlib import suppress

import pytest
from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, multiple, rule
from shop import Discounts, Shop, Stock

from killpoint import ClusterMachine, Unknown, machine


class Unchecked(Shop):
    properties = ()


class Orders(ClusterMachine):
    scenario = Unchecked
    placed = Bundle("placed")

    @rule(target=placed, name=st.text("abc", min_size=1, max_size=3))
    def place(self, name):
        try:
            self.cluster.call("order", name=name)
        except Unknown:
            return multiple()
        return name

    @rule(name=placed)
    def is_listed(self, name):
        with suppress(Unknown):
            assert name in self.cluster.call("orders"), "an order is lost"


TestShop = machine(Shop).TestCase
TestDiscounts = machine(Discounts).TestCase
TestOrders = Orders.TestCase
TestShop.settings = TestDiscounts.settings = TestOrders.settings = settings(phases=[Phase.explicit])


@pytest.mark.killpoint(examples=1)
def test_stock():
    stock = Stock()
    threads = [threading.Thread(target=stock.take) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert stock.count == 0, "an item is sold twice"
