"""Cancel scopes behave in a host exactly as they do in trio's own loop."""

import pytest
import trio
import trio.testing
from sim_worlds import open_world


async def times_out(seen):
    with trio.move_on_after(1) as scope:
        seen.append((scope.deadline, trio.current_effective_deadline()))
        try:
            await trio.sleep(5)
        except trio.Cancelled as error:
            seen.append(str(error))
            raise
    seen.append((scope.cancel_called, scope.cancelled_caught, trio.current_effective_deadline()))


async def ends_in_time(seen):
    with trio.move_on_at(2) as scope:
        await trio.sleep(1)
    await trio.sleep(5)
    seen.append((scope.cancel_called, scope.cancelled_caught))


async def nests(seen):
    for outer_end, inner_end, shield in ((1, 2, False), (2, 1, False), (1, 1, False), (1, 2, True), (0, 1, False), (1, 0, False)):
        with trio.move_on_after(outer_end) as outer, trio.move_on_after(inner_end, shield=shield) as inner:
            await trio.sleep(5)
        seen.append((trio.current_time(), outer.cancelled_caught, inner.cancelled_caught))


async def moves_its_deadline(seen):
    with trio.move_on_after(1) as scope:
        scope.deadline += 2
        await trio.sleep(5)
    seen.append(scope.cancelled_caught)


async def cancels_before_entering(seen):
    scope = trio.CancelScope()
    scope.cancel()
    with scope:
        await trio.sleep(5)
    seen.append(scope.cancelled_caught)


async def cancels_several_tasks(seen):
    async with trio.open_nursery() as nursery:
        nursery.cancel_scope.deadline = 1
        nursery.start_soon(trio.Event().wait)
        nursery.start_soon(trio.Event().wait)
    seen.append(nursery.cancel_scope.cancelled_caught)


async def raises_after_the_deadline(_seen):
    with trio.move_on_after(1):
        try:
            await trio.sleep(5)
        finally:
            raise KeyError("cleanup")


async def raises_a_group(_seen):
    with trio.move_on_after(1):
        try:
            await trio.sleep(5)
        except trio.Cancelled as error:
            raise BaseExceptionGroup("both", [error, KeyError("cleanup")]) from None


async def enters_twice(_seen):
    scope = trio.CancelScope()
    with scope, scope:
        await trio.sleep(1)


async def leaves_in_the_wrong_order(_seen):
    with trio.CancelScope():  # noqa: ASYNC100  # only the nesting matters
        trio.CancelScope().__enter__()


PROGRAMS = [times_out, ends_in_time, nests, moves_its_deadline, cancels_before_entering, cancels_several_tasks]
PROGRAMS += [raises_after_the_deadline, raises_a_group, enters_twice, leaves_in_the_wrong_order]


async def record(program, seen):
    try:
        await program(seen)
    except Exception as error:
        seen.append((type(error), str(error)[:30]))
    seen.append(trio.current_time())


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.__name__)
def test_a_host_sees_what_a_program_on_trio_sees(program):
    expected, seen = [], []
    trio.run(record, program, expected, clock=trio.testing.MockClock(autojump_threshold=0))

    async def main(_host):
        await record(program, seen)

    with open_world(main) as world:
        world.advance(60)
    assert len(expected) > 1
    assert seen == expected
