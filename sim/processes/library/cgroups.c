/* Show a host a cgroup of version 2 without limits.  Runtimes size their heaps and thread pools by these files. */
#include "lockstep.h"

#define FOLDER "/sys/fs/cgroup"

/* These stand in for `stat` and `access`, because every machine has them. */
#define SIMILAR_FOLDER "/proc/self/ns"
#define SIMILAR_FILE "/proc/version"

static const struct { const char *path, *text; } FILES[] = {
    {FOLDER "/cgroup.controllers", "cpuset cpu memory\n"},
    {FOLDER "/cpu.max", "max 100000\n"},
    {FOLDER "/cpu.weight", "100\n"},
    {FOLDER "/cpu.stat", "usage_usec 0\nuser_usec 0\nsystem_usec 0\nnr_periods 0\nnr_throttled 0\nthrottled_usec 0\n"},
    {FOLDER "/cpuset.cpus.effective", "0-1\n"},
    {FOLDER "/memory.max", "max\n"},
    {FOLDER "/memory.high", "max\n"},
    {FOLDER "/memory.current", "2147483648\n"}, /* TOTAL_MEMORY - FREE_MEMORY */
    {FOLDER "/memory.stat", "anon 2147483648\nfile 0\nactive_file 0\ninactive_file 0\n"},
    {FOLDER "/memory.swap.max", "max\n"},
    {FOLDER "/memory.swap.current", "0\n"},
};

/* /proc/cgroups lists the controllers of version 1. */
int is_cgroup_path(const char *path) { return strcmp(path, FOLDER) == 0 || starts_with(path, FOLDER "/") || strcmp(path, "/proc/cgroups") == 0; }

/* Return the content of a file, or NULL if the cgroup does not have it. */
const char *read_cgroup_file(const char *path) {
    for (size_t index = 0; index < COUNT(FILES); index++) {
        if (strcmp(path, FILES[index].path) == 0) return FILES[index].text;
    }
    return NULL;
}

/* Return the path for the kernel, which is empty for a missing file. */
const char *locate_in_cgroups(const char *path) {
    if (strcmp(path, FOLDER) == 0 || strcmp(path, FOLDER "/") == 0) return SIMILAR_FOLDER;
    return read_cgroup_file(path) ? SIMILAR_FILE : "";
}
