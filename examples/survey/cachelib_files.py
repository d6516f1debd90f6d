"""cachelib: fill a file system cache. After a crash an entry may be missing, but not wrong."""

from cachelib import FileSystemCache


def main():
    cache = FileSystemCache("cache")
    for key in ("a", "b"):
        cache.set(key, key * 600)


def check():
    cache = FileSystemCache("cache")
    for key in ("a", "b"):
        assert cache.get(key) in (None, key * 600), "the cache returns a damaged value"
