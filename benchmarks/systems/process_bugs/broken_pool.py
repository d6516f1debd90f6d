"""All requests share one process pool, which refuses every job once a child has been killed."""

from concurrent.futures import ProcessPoolExecutor
from functools import cache

from service import CORRECTED, DATA, FORK, load, replace, serve


@cache
def get_pool() -> ProcessPoolExecutor:
    """Return the shared pool."""
    return ProcessPoolExecutor(1, FORK)


def render(number: int) -> int:
    """Write an invoice, and return its number."""
    replace(DATA / f"{number}.done", number)
    return number


def generate() -> int:
    """Issue the next invoice, and render it in a child process."""
    number = load(DATA / "last", 0) + 1
    replace(DATA / "last", number)
    if CORRECTED:
        with ProcessPoolExecutor(1, FORK) as pool:
            return pool.submit(render, number).result()
    return get_pool().submit(render, number).result()


if __name__ == "__main__":
    serve(generate)
