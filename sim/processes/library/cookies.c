/* Give glibc's two cookies fixed values: the canary of stack frames, and the key that mangles stored code addresses.
 *
 * The loader draws them from the kernel for each new program.  Copies stay behind on the stack, and a program that writes a structure
 * with uninitialized padding, as PostgreSQL does in its log, would write different bytes in each run.  Overflows are still detected. */
#include "lockstep.h"

#ifdef __x86_64__
#define CANARY 0x5be0cd19137e2100 /* as in glibc, the zero byte ends a string that runs into it */
#define POINTER_KEY 0x1f83d9abfb41bd6b

static void do_nothing(void) {}

/* The loader calls a resolver before all constructors, so no frame or stored address has used the old values yet.
 * After a `dlopen` they would be in use, but then the environment is set. */
__attribute__((no_stack_protector)) static void (*fix_cookies(void))(void) {
    if (!environ) __asm__ volatile("mov %0, %%fs:0x28; mov %1, %%fs:0x30" : : "r"(CANARY), "r"(POINTER_KEY) : "memory");
    return do_nothing;
}

static void resolved(void) __attribute__((ifunc("fix_cookies")));
__attribute__((used)) static void (*const reference)(void) = resolved;
#endif
