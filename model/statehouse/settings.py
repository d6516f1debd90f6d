"""The daemon's settings, which come from environment variables."""

from collections.abc import Mapping

import msgspec

__all__ = ["KINDS", "Settings", "SettingsError"]

KINDS = ("log", "sqlite")
"""The kinds of storage that keep their data on disk."""


class SettingsError(ValueError):
    """An environment variable has an invalid value.  The message names the variable."""


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """The daemon's settings.  Each field comes from the environment variable `STATEHOUSE_` plus its name in capitals.

    Attributes:
        listen_addr: The address to listen on, as `host:port`.
        data_dir: The data directory.
        use_memory: Keep nothing on disk.
        fsync_on_commit: Sync each commit.  If False, a power loss may lose the last commits.
        snapshot_interval: The most commits between snapshots, or 0 for no snapshots.
        tx_timeout_ms: The default transaction timeout in milliseconds.
        storage: `log` or `sqlite`.  This setting is specific to Killpoint's daemon.
        retain_commits: Keep the history of at least this many commits and trim older ones, or 0 to keep all.  It is specific too.
    """

    listen_addr: str = "127.0.0.1:50051"
    data_dir: str = "./statehouse-data"
    use_memory: bool = False
    fsync_on_commit: bool = True
    snapshot_interval: int = 1000
    tx_timeout_ms: int = 30_000
    storage: str = "log"
    retain_commits: int = 0

    @classmethod
    def from_environment(cls, environment: Mapping[str, str]) -> Settings:
        """Read the settings from `environment`, with defaults for unset or empty variables.

        Raises:
            SettingsError: A variable has an invalid value.
        """
        values: dict[str, object] = {}
        for field in msgspec.structs.fields(cls):
            name = f"STATEHOUSE_{field.name.upper()}"
            text = environment.get(name, "").strip()
            if text:
                values[field.name] = _parse_value(name, text, field.type)
        if values.get("storage", "log") not in KINDS:
            raise SettingsError(f"STATEHOUSE_STORAGE is {values['storage']!r}: it can be {' or '.join(KINDS)}")
        settings = cls(**values)  # type: ignore[arg-type]
        if settings.retain_commits and not settings.snapshot_interval and not settings.use_memory:
            raise SettingsError(
                "STATEHOUSE_RETAIN_COMMITS needs snapshots, which replace the trimmed history: set STATEHOUSE_SNAPSHOT_INTERVAL above 0"
            )
        return settings


def _parse_value(name: str, text: str, kind: object) -> object:
    if kind is bool:
        if text.lower() not in ("0", "1", "false", "true"):
            raise SettingsError(f"{name} is {text[:40]!r}: it can be 0 or 1")
        return text.lower() in ("1", "true")
    if kind is int:
        if not (text.isascii() and text.isdigit() and len(text) <= 15):
            raise SettingsError(f"{name} is {text[:40]!r}: it must be a whole number, 0 or more")
        return int(text)
    return text
