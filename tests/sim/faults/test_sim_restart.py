"""A restarted program inherits only the disk from the previous incarnation."""

import trio
from sim_worlds import at_boundary, gossip, idle, open_world


def test_a_restarted_program_finds_its_surviving_files():
    async def program(host):
        host.observe(begun=host.incarnation, files=tuple(await host.disk.list()))
        await host.disk.append("synced", b"x")
        await host.disk.fsync("synced")
        await host.disk.fsync_directory()
        await host.disk.append("unsynced", b"x")
        await trio.sleep_forever()

    def files_after(keep):
        with open_world(program) as world:
            machine = world.machines["n1"]
            world.advance(0.1)
            world.kill(machine, keep=keep)
            assert (machine.alive, machine.observed) == (False, {"begun": 1, "files": ()})
            world.advance(0.1)
            world.restart(machine)
            world.restart(machine)
            assert machine.observed == {}
            world.advance(0.1)
            assert machine.observed["begun"] == machine.incarnation == 2
            return machine.observed["files"]

    assert files_after(None) == ("synced", "unsynced")
    assert files_after("all") == ("synced", "unsynced")
    assert files_after("none") == ("synced",)


def test_a_kill_and_a_restart_in_one_moment_within_the_hosts_own_slice():
    begun = []

    async def program(host):
        begun.append(host.incarnation)
        await trio.sleep(0.1)
        host.send("n2", host.incarnation)
        begun.append("ghost")
        await trio.sleep(0.1)
        begun.append("leak" if host.fenced else "went on")

    with open_world(program, idle) as world:
        machine = world.machines["n1"]
        at_boundary(world, "n1", "send", lambda: (world.kill(machine), world.restart(machine)))
        world.advance(1)
        assert begun == [1, "ghost", 2, "ghost", "went on"]
        assert world.network.sent == 1


def test_handles_of_a_dead_incarnation_are_useless_to_the_next():
    stash = []

    async def program(host):
        stash.append(host)
        if host.incarnation == 1:
            stash.append(await host.receive())
            await trio.sleep_forever()
        old_host, old_message = stash[0], stash[1]
        old_host.send("n2", "from the grave")
        old_message.reply("from the grave")
        old_host.observe(dead=True)
        host.send("n2", "alive")
        with trio.move_on_after(1):
            await old_host.disk.write("grave", b"")
            host.observe(leaked=True)
        host.observe(waited=trio.current_time())

    async def sends(host):
        host.send("n1", "x")
        while True:
            host.observe(heard=(await host.receive()).body)

    with open_world(program, sends) as world:
        world.advance(0.5)
        world.kill(world.machines["n1"])
        world.restart(world.machines["n1"])
        world.advance(3)
        assert world.machines["n2"].observed == {"heard": "alive"}
        assert "leaked" not in world.machines["n1"].observed
        assert "dead" not in world.machines["n1"].observed
        assert world.machines["n1"].disk.files() == {}


def test_programs_that_end_are_dead_and_can_be_restarted():
    async def program(host):
        await trio.sleep(0.1)
        host.observe(done=host.incarnation)

    with open_world(program) as world:
        machine = world.machines["n1"]
        world.advance(1)
        assert not machine.alive
        assert [event.kind for event in world.event_log.history] == ["start", "observe", "exit"]
        world.restart(machine)
        world.advance(1)
        assert machine.observed == {"done": 2}


def test_a_kill_affects_other_hosts_only_through_lost_messages():
    with open_world(gossip, gossip, gossip) as world:
        world.advance(0.5)
        world.kill(world.machines["n2"])
        dropped = world.network.dropped
        world.advance(0.5)
        assert world.network.dropped > dropped
        heard = [world.machines[name].observed["heard"] for name in ("n1", "n3")]
        assert min(heard) > 30
