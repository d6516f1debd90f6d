"""DiskCache: set keys with the default settings. The second value is large enough to get a file of its own."""

from diskcache import Cache

VALUES = {"small": b"s" * 100, "large": b"l" * 33_000}


def main():
    with Cache("cache") as cache:
        for key, value in VALUES.items():
            cache[key] = value
            print(key)


def check(printed):
    with Cache("cache") as cache:
        for key, value in VALUES.items():
            stored = cache.get(key)
            assert stored in (None, value), "the cache returns a damaged value"
            assert stored or key not in printed, "an entry is gone although `set` had returned"
