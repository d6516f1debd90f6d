"""Make the few machine instructions that decide whether a call of a clock enters Python.

A hook has to take the interpreter's lock.  Libraries read clocks often, also in their own threads while they hold locks of their own, so
that could deadlock.  A *gate* passes such calls straight to the C library.  It is not compiled, because users may have no compiler.
"""

import ctypes
import mmap
import os
import struct

from ...cpython.objects import keep_forever
from ...cpython.thread_state import locate_state_finder

__all__ = ["make_gate"]

_libc = ctypes.PyDLL(None)


def make_gate(real: int, hook: int, *, takes_clock: bool) -> int | None:
    """Return the address of a function with up to two arguments, or None if the system forbids new code.

    It calls `hook` in a thread of Python, and `real` in any other.  With `takes_clock`, it also calls `real` unless the first argument is
    CLOCK_REALTIME or CLOCK_REALTIME_COARSE, which are 0 and 5.
    """
    find_thread = locate_state_finder()
    assemble = _assemble_x86 if os.uname().machine == "x86_64" else _assemble_arm
    code = assemble(real, hook, find_thread, takes_clock=takes_clock)
    page = mmap.mmap(-1, mmap.PAGESIZE, flags=mmap.MAP_PRIVATE)
    page.write(code)
    keep_forever(page)  # a library may have copied the address
    address = ctypes.addressof(ctypes.c_char.from_buffer(page))
    if _libc.mprotect(ctypes.c_void_p(address), ctypes.c_size_t(len(code)), mmap.PROT_READ | mmap.PROT_EXEC):
        return None
    return address


def _assemble_x86(real: int, hook: int, find_thread: int, *, takes_clock: bool) -> bytes:
    def load(address: int) -> bytes:
        return bytes.fromhex("48b8") + struct.pack("<Q", address)  # mov rax, address

    def jump(address: int) -> bytes:
        return load(address) + bytes.fromhex("ffe0")  # jmp rax

    code = bytes.fromhex("f30f1efa")  # endbr64
    if takes_clock:
        code += bytes.fromhex("85ff 7411")  # test edi, edi; je past the jump
        code += bytes.fromhex("83ff05 740c") + jump(real)  # cmp edi, 5; je past the jump
    code += bytes.fromhex("57 56 56")  # push rdi, and rsi twice to align the stack
    code += load(find_thread) + bytes.fromhex("ffd0")  # call rax
    code += bytes.fromhex("5e 5e 5f")  # pop them
    code += bytes.fromhex("4885c0 750c") + jump(real)  # test rax, rax; jne past the jump
    return code + jump(hook)


def _assemble_arm(real: int, hook: int, find_thread: int, *, takes_clock: bool) -> bytes:
    def jump(address: int) -> bytes:
        return struct.pack("<IIQ", 0x58000050, 0xD61F0200, address)  # ldr x16, address; br x16

    code = b""
    if takes_clock:
        code += struct.pack("<I", 0x340000E0)  # cbz w0, past the jump
        code += struct.pack("<II", 0x7100141F, 0x540000A0) + jump(real)  # cmp w0, 5; b.eq past the jump
    code += struct.pack("<II", 0xA9BE07E0, 0xF9000BFE)  # push x0, x1 and x30
    code += struct.pack("<IIQ", 0x58000050, 0x14000003, find_thread)  # ldr x16, find_thread; b past that address
    code += struct.pack("<II", 0xD63F0200, 0xAA0003E9)  # blr x16; mov x9, x0
    code += struct.pack("<II", 0xF9400BFE, 0xA8C207E0)  # pop them
    code += struct.pack("<I", 0xB50000A9) + jump(real)  # cbnz x9, past the jump
    return code + jump(hook)
