"""The part of a search that all machines share: their workers, their counts and their progress."""

from abc import abstractmethod
from typing import Any

from hypothesis import Verbosity

from ....explore.campaign.driver import Search, Source
from ....explore.campaign.runner import Runner
from ....explore.campaign.tasks import Declined, Finished, Task
from ....explore.generate import survey_single_faults
from ....explore.storage.unfinished_runs import save_unfinished
from ....explore.support.limits import Limits, Reason
from ....sim.base.hypothesis_generator import register_generator
from ....sim.record import Record
from ...jobs.fork_runner import make_unrepeated_error, open_fork_runner
from .progress import Progress

__all__ = ["MachineSearch"]

__tracebackhide__ = True  # pytest shows the user's frames only


class MachineSearch(Source):
    """The source of one machine's search."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._config = progress.config
        self._kind = progress.config.source.kind

    def find_failure(self) -> Record | None:
        """Search until the configuration is satisfied.  Return the first failing run, or None.

        Raises:
            NotDeterministicError: Only a worker has seen a failure.
        """
        progress, options = self._progress, self._config.options
        register_generator()
        search = Search(self, progress.state, progress.limits)
        try:
            failing = search.run()
        finally:
            if search.unfinished is not None:
                options.tell("\n".join(save_unfinished(search.unfinished, options.folder).describe(options.replay_command)))
        if progress.limits.reason is Reason.NOT_REPEATED:
            raise make_unrepeated_error(progress.state, f"schedule {search.current + 1}")
        counts, kind = progress.tally.single_faults, self._kind
        if failing is None and counts.reached:
            counts.names, counts.omissions, counts.is_partial = survey_single_faults(
                kind._kp_find_drawn_scenario(), self._config.seed, counts.reached, mutant=kind.mutant, budget=kind.budget
            )
        return failing

    @abstractmethod
    def _execute(self, task: Task) -> Record | None:
        """Run a task, and give its run to `Progress.add`.  Return the run if it has failed."""

    def run(self, task: Task) -> Finished:
        """Run a task."""
        with self._progress.begin_run(task.number) as counts:
            failing = self._execute(task)
        return Finished(counts.tally, counts, failing)

    def count(self, task: Task, finished: Finished) -> None:
        """Add the counts that only a machine has."""
        self._progress.merge(task.number, finished.details)

    def defer(self, task: Task) -> None:
        """Note that the search has passed a task."""
        self._progress.reach(task.number)

    def open_runner(self, limits: Limits) -> Runner[Any] | Declined | None:  # noqa: ARG002
        """Return forked workers from the second task on.  The first reads the example database, and loads the code that all need."""
        config, progress = self._config, self._progress
        if config.settings.verbosity >= Verbosity.verbose:
            return Declined("Hypothesis's verbosity prints the runs in order")
        if config.settings.backend != "hypothesis":
            return Declined("Hypothesis's backend may learn from each run")
        if not progress.reached:
            return None
        runner = open_fork_runner(config.options, config.source.roots, progress.state, self._run_in_worker)
        if isinstance(runner, Runner):
            progress.jobs = runner.size
        return runner

    def _run_in_worker(self, task: Task) -> Finished:
        return self.run(task)

    def decline(self, reason: str) -> None:
        """Note why the test uses one job."""
        self._config.options.note_one_job(reason)

    def wait(self, runner: Runner[Any]) -> None:  # noqa: ARG002
        """Show the progress."""
        self._progress.show()

    def prolong(self) -> None:
        """Extend the limit of pytest-timeout, whose room the first period uses up."""
        if self._config.is_default_search:
            self._config.options.extend_timeout()
