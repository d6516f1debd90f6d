"""Plots of runs, samples and history graphs, drawn with matplotlib.

Each function draws on `ax`, or on a new figure, and returns the `Axes`.  A notebook displays the figure.  In a script, call
`ax.figure.savefig(path)`.  Times are in virtual seconds.
"""

from ..analysis.frames import require

require("matplotlib", "killpoint.plots")
require("pandas", "killpoint.plots")

from .distributions import failover, failure_rate  # noqa: E402  # after the checks, which give a better message
from .graphs import graph  # noqa: E402
from .sweeps import sweep  # noqa: E402
from .timeseries import availability, latency, throughput  # noqa: E402

__all__ = ["availability", "failover", "failure_rate", "graph", "latency", "sweep", "throughput"]
