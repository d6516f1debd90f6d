/* Give each thread a signal stack on which trapped calls are answered, and switch between its two thread pointers.
 *
 * A static executable, or a Go program without C, sets a thread pointer of its own.  This library and glibc still need theirs, for errno
 * and `thread`.  So a thread changes "sides" whenever control passes between the program and this library. */
#include "lockstep.h"

#include <sys/mman.h>
#include <ucontext.h>

#define STACK_BYTES (1 << 20) /* the program's handlers run there too */
#define GUARD_BYTES PAGE
#define MAPPED_BYTES (GUARD_BYTES + STACK_BYTES + sizeof(struct sides))

/* This lies just above the signal stack, where a handler finds it without a thread pointer. */
struct sides { enum side current; uintptr_t pointers[2]; };

static __thread struct sides *own __attribute__((tls_model("initial-exec")));

#ifdef __x86_64__
static uintptr_t read_pointer(void) {
    uintptr_t pointer;
    __asm__("mov %%fs:0, %0" : "=r"(pointer));
    return pointer;
}

/* Return the previous side.  `context` is that of a signal's handler. */
CHANGES_SIDES enum side change_side(enum side side, void *context) {
    const stack_t *stack = &((ucontext_t *)context)->uc_stack;
    if (!(trap_mask & SIGNAL_BIT(SIGSYS)) || stack->ss_size != STACK_BYTES) return side; /* a thread that glibc has started for itself */
    struct sides *sides = (struct sides *)((char *)stack->ss_sp + STACK_BYTES);
    enum side previous = sides->current;
    sides->current = side;
    if (previous == side || sides->pointers[LIBRARY] == sides->pointers[PROGRAM]) return previous;
    long number = SYS_arch_prctl; /* `sys` would check its stack against the other side's canary */
    __asm__ volatile("syscall" : "+a"(number) : "D"((long)SET_POINTER), "S"(sides->pointers[side]) : "rcx", "r11", "memory");
    return previous;
}
#else
static uintptr_t read_pointer(void) { return 0; }
enum side change_side(enum side side, void *context UNUSED) { return side; }
#endif

/* Call this on the library's side.  The pointer takes effect when the thread returns to the program. */
void set_program_pointer(uintptr_t pointer) { own->pointers[PROGRAM] = pointer; }

uintptr_t get_program_pointer(void) { return own->pointers[PROGRAM]; }

/* The child of a fork keeps its stack. */
void open_signal_stack(void) {
    if (own) return;
    char *memory = (char *)sys(SYS_mmap, NULL, MAPPED_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_STACK, -1, 0);
    if (memory == MAP_FAILED) abort_start("cannot map a signal stack");
    sys(SYS_mprotect, memory, GUARD_BYTES, PROT_NONE);
    own = (struct sides *)(memory + GUARD_BYTES + STACK_BYTES);
    *own = (struct sides){PROGRAM, {read_pointer(), read_pointer()}};
    sys(SYS_sigaltstack, (&(stack_t){.ss_sp = memory + GUARD_BYTES, .ss_size = STACK_BYTES}), NULL);
}

/* A thread that ends inside a handler is still on the stack, which then stays. */
void close_signal_stack(void) {
    if (!own || sys(SYS_sigaltstack, &(stack_t){.ss_flags = SS_DISABLE}, NULL)) return;
    sys(SYS_munmap, (char *)own - STACK_BYTES - GUARD_BYTES, MAPPED_BYTES);
    own = NULL;
}

/* A program's own stack would be too small for a trapped call.  Go, Rust and Python all accept the one that they find. */
int sigaltstack(const stack_t *given, stack_t *previous) { return sys(SYS_sigaltstack, own ? NULL : given, previous); }
