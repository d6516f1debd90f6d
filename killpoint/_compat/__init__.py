"""Keep programs working that were written for earlier releases.

`moved` is the table of old paths and names, and `finder` serves them on import.  The other modules hold released functions that Killpoint
itself no longer uses.  Only the table refers to those modules, so they cost nothing until a program asks for an old name.

A renamed method needs its old name inside its class, so that overrides work.  `keep_old_names` does that.  It is in `properties/_support/`,
because the lowest layers use it and may not import this package.
"""
