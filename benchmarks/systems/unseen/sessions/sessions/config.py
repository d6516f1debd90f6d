"""Addresses and limits. All times are in seconds."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Config:
    origin: str = "origin"
    authority: str = "auth"
    edges: tuple[str, ...] = ("edge1", "edge2", "edge3")
    port: int = 7400
    data: Path = Path("data")

    session_lease: float = 2.0
    key_lease: float = 4.0
    # An edge gives up a lease this much early, to allow for clock drift.
    lease_margin: float = 0.05
    # A write reports "busy" if it cannot collect the leases in this time.
    write_wait: float = 1.0

    invalidate_timeout: float = 0.3
    fetch_timeout: float = 1.0
    forward_timeout: float = 1.5
    request_timeout: float = 2.5
    client_deadline: float = 6.0

    snapshot_every: int = 16
