"""The `atexit` hooks of a trio program run after its loop has ended."""

import atexit
import time

import pytest

from killpoint.sim.world import World


@pytest.mark.parametrize("wrapped", [False, True])
def test_a_hook_can_block_before_the_process_exits(wrapped):
    calls = []

    async def main(host):
        atexit.register(lambda: calls.append(time.sleep(1)))

    world = World({"n1": (lambda host: main(host)) if wrapped else main})  # noqa: PLW0108
    world.boot()
    world.advance(0.5)
    assert world.machines["n1"].alive
    world.advance(2)
    assert calls == [None]
    assert not world.machines["n1"].alive
