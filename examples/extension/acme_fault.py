"""A fault kind that another package adds to Killpoint."""

from killpoint import faults


class Reboot(faults.Fault, frozen=True):
    """The process is killed and restarts at once."""

    tags = ("crash",)
    target: str

    def strike(self, world):
        machine = world.resolve(self.target)
        if machine is None:
            return faults.FaultOutcome("nothing")
        world.kill(machine)
        world.restart(machine)
        return faults.FaultOutcome("struck", (machine.name,))
