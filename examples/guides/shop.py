"""Two customers buy the last item.

Some order of their steps sells it twice.

    killpoint states examples/guides/shop.py:LastItem    # fails
"""

from typing import NamedTuple

from killpoint.explore.states import StateSpace


class Shop(NamedTuple):
    stock: int = 1
    seen: tuple = (None, None)  # what each customer has seen
    sold: int = 0


class LastItem(StateSpace):
    """Two customers look whether there is something left, and then buy it."""

    def initial(self):
        return Shop()

    def steps(self, shop):
        for who, seen in enumerate(shop.seen):
            if seen is None:
                views = (*shop.seen[:who], shop.stock, *shop.seen[who + 1 :])
                after = shop._replace(seen=views)
                yield f"customer {who + 1} sees {shop.stock} in stock", after
            elif seen > 0:
                views = (*shop.seen[:who], 0, *shop.seen[who + 1 :])
                after = shop._replace(stock=seen - 1, seen=views, sold=shop.sold + 1)
                yield f"customer {who + 1} buys one", after

    def wrong(self, shop):
        return f"{shop.sold} were sold, and there was 1" if shop.sold > 1 else ""
