"""Transactional isolation: find the anomalies in a history and the isolation levels that they rule out.

Sources: Adya 1999, "Weak Consistency: A Generalized Theory and Optimistic Implementations for Distributed Transactions"; Kingsbury & Alvaro
2020, "Elle: Inferring Isolation Anomalies from Experimental Observations".
"""

from .analysis import WORKLOADS, Analysis, analyse
from .anomalies import Anomaly, Step
from .explain_cycle import explained
from .explain_transactions import Places, deeds, in_history
from .levels import ANOMALIES, LEVELS
from .property import Isolation

__all__ = [
    "ANOMALIES",
    "LEVELS",
    "WORKLOADS",
    "Analysis",
    "Anomaly",
    "Isolation",
    "Places",
    "Step",
    "analyse",
    "deeds",
    "explained",
    "in_history",
]
