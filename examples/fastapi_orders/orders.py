"""An order service on FastAPI, SQLAlchemy and SQLite.  A client that retries with the same `Idempotency-Key` must get the same order.

Run it with `python orders.py --port 8000`.  It has one bug, which docs/tutorial/existing-service.md finds and fixes.
"""

import argparse
import os
import tomllib
from pathlib import Path
from typing import Annotated

import uvicorn
from fastapi import FastAPI, Header
from pydantic import BaseModel
from sqlalchemy import ForeignKey, create_engine, select
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

config = tomllib.loads(Path(os.environ["ORDERS_CONFIG"]).read_text()) if "ORDERS_CONFIG" in os.environ else {}
engine = create_engine(config.get("database", "sqlite:///orders.db"))
api = FastAPI()


class Base(DeclarativeBase):
    """The base class of the tables."""


class Order(Base):
    """An order for the content of one shopping cart."""

    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    cart: Mapped[int]


class SeenKey(Base):
    """An idempotency key, and the order that its first request created."""

    __tablename__ = "seen_keys"
    key: Mapped[str] = mapped_column(primary_key=True)
    order_id: Mapped[int] = mapped_column(ForeignKey("orders.id"))


class NewOrder(BaseModel):
    """The body of a request to place an order."""

    cart: int


@api.post("/orders")
def place_order(body: NewOrder, idempotency_key: Annotated[str, Header()]) -> int:
    """Create an order, unless the key has been used before.  Return the order's id."""
    with Session(engine) as db:
        if seen := db.get(SeenKey, idempotency_key):
            return seen.order_id
        order = Order(cart=body.cart)
        db.add(order)
        db.commit()  # assigns order.id
        db.add(SeenKey(key=idempotency_key, order_id=order.id))
        try:
            db.commit()
        except IntegrityError:  # a concurrent request with this key was faster
            db.rollback()
            return db.get_one(SeenKey, idempotency_key).order_id
        return order.id


@api.get("/orders")
def list_orders() -> list[int]:
    """Return the cart of each order."""
    with Session(engine) as db:
        return list(db.scalars(select(Order.cart).order_by(Order.id)))


def main() -> None:
    """Create the tables and serve requests."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--host", default="127.0.0.1")
    parser.add_argument("--port", type=int, default=8000)
    options = parser.parse_args()
    Base.metadata.create_all(engine)
    uvicorn.run("orders:api", host=options.host, port=options.port)


if __name__ == "__main__":
    main()
