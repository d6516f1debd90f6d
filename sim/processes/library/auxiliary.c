/* Edit the auxiliary vector, in which the kernel gives a new program the way to the real clock and some real entropy. */
#include "lockstep.h"

#include <elf.h>
#include <sys/auxv.h>

uintptr_t vdso_start;

static Elf64_auxv_t *entries;

/* The vector follows the environment.  start.c has removed variables there, and a runtime would take the gap for the vector's end. */
static Elf64_auxv_t *find_entries(char **variables) {
    while (*variables++) {}
    char **first = variables;
    while (!*first) first++;
    for (; first - variables >= 2; first -= 2) first[-2] = (char *)AT_IGNORE;
    return (Elf64_auxv_t *)first;
}

static void replace_entry(uint64_t type, Elf64_auxv_t replacement) {
    for (Elf64_auxv_t *entry = entries; entry->a_type != AT_NULL; entry++) {
        if (entry->a_type == type) *entry = replacement;
    }
}

void set_auxiliary(uint64_t type, uint64_t value) { replace_entry(type, (Elf64_auxv_t){type, {value}}); }

/* Without the vDSO, a runtime reads clocks and entropy with system calls.  The random bytes seed Go's maps and its scheduler.
 * `variables` is the environment on the stack. */
void hide_machine(char **variables) {
    vdso_start = getauxval(AT_SYSINFO_EHDR);
    if (!(shared->flags & TRAPS_CALLS)) return;
    entries = find_entries(variables);
    replace_entry(AT_SYSINFO_EHDR, (Elf64_auxv_t){AT_IGNORE, {0}});
    uint64_t first = mix_bits(shared->entropy ^ mix_bits(self)), bits[] = {first, mix_bits(first)};
    memcpy((void *)getauxval(AT_RANDOM), bits, sizeof bits);
}

/* Return the size of the edited vector in bytes, or 0 if it is the kernel's.  The kernel's own copy still names the vDSO. */
size_t find_auxiliary(const void **start) {
    if (!entries) return 0;
    const Elf64_auxv_t *first = entries, *last = entries;
    while (first->a_type == AT_IGNORE) first++;
    while (last->a_type != AT_NULL) last++;
    *start = first;
    return (last + 1 - first) * sizeof *first;
}
