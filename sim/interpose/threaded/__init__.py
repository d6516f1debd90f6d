"""The replacements that only a world with threads or asyncio installs.  `patches.py` lists them."""
