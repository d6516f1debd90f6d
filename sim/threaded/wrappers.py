"""Explain the failure of a plain function that calls trio before it returns its coroutine."""

import traceback

__all__ = ["advise_async_def"]

_ADVICE = "a plain `def` or `lambda` runs before trio's loop starts; to call trio there, make the program an `async def`"


def advise_async_def(error: RuntimeError) -> None:
    """Add advice to the message of an error that trio raised because its loop was not running."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    modules = [frame.f_globals.get("__name__", "") for frame in frames]
    is_inside_run = any(module.startswith("trio.") and frame.f_code.co_name == "run" for frame, module in zip(frames, modules, strict=True))
    if modules[-1].startswith("trio.") and not is_inside_run:
        error.args = (f"{error} ({_ADVICE})",)
