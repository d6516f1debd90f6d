/* Show an app's /dev/shm as a file system in memory, and its other folders as a disk, wherever they really are.
 * Programs skip syncs of files that seem to be in memory.  InnoDB compares the device of its log with that of /dev/shm. */
#include "lockstep.h"

#include <linux/magic.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>

#define MEMORY_PATH "/dev/shm"
#define MEMORY_DEVICE makedev(0, 0xFFFFF) /* the last number that the kernel would give to a file system without a disk */

enum mount { ON_MACHINE, ON_DISK, IN_MEMORY };

static enum mount find_mount_of(int file) {
    char path[PATH_MAX];
    read_real_path(file, path);
    if (!is_below_root(path)) return ON_MACHINE;
    hide_root(path);
    return strcmp(path, MEMORY_PATH) == 0 || starts_with(path, MEMORY_PATH "/") ? IN_MEMORY : ON_DISK;
}

/* An empty path names `folder`. */
static enum mount find_mount(int folder, const char *path, int flags) {
    if (!*path && folder != AT_FDCWD) return find_mount_of(folder);
    int file = sys(SYS_openat, folder, *path ? path : ".", O_PATH | (flags & AT_SYMLINK_NOFOLLOW ? O_NOFOLLOW : 0));
    if (file < 0) return ON_MACHINE;
    enum mount mount = find_mount_of(file);
    sys(SYS_close, file);
    return mount;
}

/* Return the device that the program sees for a file with a real status. */
dev_t find_device(int folder, const char *path, const struct stat *status, int flags) {
    static struct stat memory;
    if (!has_shadow()) return status->st_dev;
    if (!memory.st_ino) sys(SYS_newfstatat, AT_FDCWD, ROOT_PATH MEMORY_PATH, &memory, 0);
    if (status->st_dev != memory.st_dev) return status->st_dev;
    if (status->st_ino == memory.st_ino) return MEMORY_DEVICE;
    return may_be_own(status) && find_mount(folder, path ?: "", flags) == IN_MEMORY ? MEMORY_DEVICE : status->st_dev;
}

static void replace_type(struct statfs *status, enum mount mount) {
    if (mount == ON_DISK) status->f_type = EXT4_SUPER_MAGIC;
    if (mount == IN_MEMORY) status->f_type = TMPFS_MAGIC;
}

int statfs(const char *path, struct statfs *status) {
    path = LOCATED(path);
    if (sys(SYS_statfs, path, status)) return -1;
    if (has_shadow()) replace_type(status, find_mount(AT_FDCWD, path, 0));
    return 0;
}
ALIAS(statfs64, statfs);

int fstatfs(int file, struct statfs *status) {
    if (sys(SYS_fstatfs, file, status)) return -1;
    if (has_shadow()) replace_type(status, find_mount_of(file));
    return 0;
}
ALIAS(fstatfs64, fstatfs);
