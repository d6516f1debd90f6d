"""The layout of the deployment and its time limits, in seconds."""

import zlib
from pathlib import Path

PORT = 7400
DATA = Path("data")

DESKS = ("desk1", "desk2")
GATES = ("north", "south")
SEATS = ("N1", "N2", "N3", "S1", "S2", "S3")
PRICE = 40
OPENING_CREDIT = 120

RPC_TIMEOUT = 0.6
RETRY_PAUSE = 0.2
HOLD_TIME = 2.0
BOOKING_DEADLINE = 4.0
REPLY_WAIT = 1.5
CLIENT_TIMEOUT = 2.0
CLIENT_DEADLINE = 5.0


def desk_for(ref: str) -> str:
    """Return the desk that owns a booking reference."""
    return DESKS[zlib.crc32(ref.encode()) % len(DESKS)]


def gate_for(seat: str) -> str:
    """Return the gate that leads to a seat."""
    return "north" if seat.startswith("N") else "south"
