"""Addresses and limits. All times are in seconds."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Config:
    auth: str = "auth:7100"
    api: str = "api:7200"
    broker: str = "broker:7300"
    ledger: str = "ledger:7400"
    data: Path = Path("data")

    call_timeout: float = 1.0
    retry_pause: float = 0.2
    client_patience: float = 5.0

    token_lifetime: float = 300.0
    key_lifetime: float = 1.0  # The API trusts a list of keys for this long.
    key_timeout: float = 2.0

    batch_size: int = 20
    poll_time: float = 2.0
    lease_time: float = 2.0
    requeue_delay: float = 1.5
    compact_after: int = 64  # The broker rewrites its journal after this many records.

    work_time: float = 0.1
    worker_patience: float = 6.0
