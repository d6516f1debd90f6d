"""The System V semaphores and message queues of a process host, with Linux's default limits.  `library/ipc.c` is the other side."""

from .calls import Ipc

__all__ = ["Ipc"]
