"""Run apps for a few seconds, and collect what they print."""

from killpoint import Scenario, Session


def play(hosts, *, restart_at=None, keep=None, loop="trio", reload=None):
    """Run the hosts for ten seconds, restarting the first one once.  Return the lines and the crash of each host."""
    session = Session(type("Apps", (Scenario,), {"hosts": hosts, "loop": loop, "clients": 1}), judge=False, reload=reload)
    world = session.world
    if restart_at is not None:
        world.advance(restart_at)
        first = world.machines[next(iter(hosts))]
        world.kill(first, keep=keep)
        world.restart(first)
    world.advance(10)
    lines = {name: [line.text for line in world.event_log.logs if line.host == name] for name in hosts}
    for event in world.event_log.history:
        if getattr(event, "kind", "") == "crash":
            lines[event.host].append(f"{event.detail['error']}: {event.detail['message']}")
    session.finish()
    return lines
