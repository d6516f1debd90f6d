"""The depot's tests.  With `DEPOT_SEARCH` set, the machines search.  Otherwise they only replay their saved failures."""

import os
import threading
from contextlib import suppress

import pytest
from depot import CheckedDepot, Depot, Shelf, Shipping
from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, multiple, rule

from killpoint import ClusterMachine, Unknown, machine


class Clerk(ClusterMachine):
    scenario = Depot
    call_store = call_read = None
    stored = Bundle("stored")

    @rule(target=stored, form=st.fixed_dictionaries({"name": st.text("abc", min_size=1, max_size=3)}))
    def store(self, form):
        try:
            self.cluster.call("store", form["name"])
        except Unknown:
            return multiple()
        return form["name"]

    @rule(parcel=stored)
    def a_parcel_stays(self, parcel):
        with suppress(Unknown):
            assert parcel in self.cluster.call("read"), "a parcel is lost"


TestDepot = machine(CheckedDepot).TestCase
TestShipping = machine(Shipping).TestCase
TestClerk = Clerk.TestCase
if "DEPOT_SEARCH" not in os.environ:
    TestDepot.settings = TestShipping.settings = TestClerk.settings = settings(phases=[Phase.explicit])


@pytest.mark.killpoint(examples=200 if "DEPOT_SEARCH" in os.environ else 1)
def test_shelf():
    shelf = Shelf()
    threads = [threading.Thread(target=shelf.reserve) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert shelf.free == 0, "a place is reserved twice"
