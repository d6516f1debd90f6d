"""The trial runs before a search, which learn what apps import and warm up caches, and the cache of their results."""
