"""A nemesis that another package adds to Killpoint."""


def crash_then_read(ctx):
    """Write, crash a host, and read after it has restarted."""
    yield ctx.call(0.1, "write")
    yield ctx.inject(1.0, "crash", target=ctx.random.choice(ctx.hosts), duration=0.5)
    yield ctx.call(2.0, "read")
