"""Advice for servers that start other processes, which a simulated host cannot do."""

__all__ = ["SINGLE_PROCESS"]

SINGLE_PROCESS = {
    "gunicorn.arbiter": "give its killpoint.app the argument process=True",
    "django.utils.autoreload": "pass --noreload to runserver",
    "uvicorn.supervisors": "run uvicorn without --reload, and for --workers give its killpoint.app the argument process=True",
    "werkzeug._reloader": "pass --no-reload to flask, or use_reloader=False to its run method",
    "celery.concurrency.prefork": "give its killpoint.app the argument process=True, or pass --pool solo to the worker",
}
"""How to avoid the processes that a module or package starts."""
