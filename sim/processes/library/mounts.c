/* Show an app's /dev/shm as a file system in memory, and its other folders as a disk, wherever they really are.
 * Programs skip syncs of files that seem to be in memory.  InnoDB compares the device of its log with that of /dev/shm.
 *
 * The sizes are the host's own too, because programs derive their limits from them. */
#include "lockstep.h"

#include <linux/magic.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>

#define MEMORY_PATH "/dev/shm"
#define MEMORY_DEVICE makedev(0, 0xFFFFF) /* the last number that the kernel would give to a file system without a disk */
#define BLOCK 4096
#define FILES (1 << 24)
#define HAS_FLAGS 0x20 /* ST_VALID, which only the kernel's headers have */

/* No write of a process host fails for lack of space, so its disk must not look small or nearly full. */
#define DISK_BYTES (256LL << 30)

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
    int file = sys_own(SYS_openat, folder, *path ? path : ".", O_PATH | (flags & AT_SYMLINK_NOFOLLOW ? O_NOFOLLOW : 0));
    if (file < 0) return ON_MACHINE;
    enum mount mount = find_mount_of(file);
    sys(SYS_close, file);
    return mount;
}

static enum mount find_parent_mount(int folder, const char *path) {
    int parent = open_parent(folder, path);
    if (parent < 0) return ON_MACHINE;
    enum mount mount = find_mount_of(parent);
    sys(SYS_close, parent);
    return mount;
}

/* Return whether one entry is in /dev/shm and the other on the disk.  All of a host's folders are really on one file system. */
int crosses_mounts(int from, const char *source, int to, const char *target) {
    enum mount first = find_parent_mount(from, source), second = find_parent_mount(to, target);
    return first != second && first != ON_MACHINE && second != ON_MACHINE;
}

/* Return the device that the program sees for a file with a real status. */
dev_t find_device(int folder, const char *path, const struct stat *status, int flags) {
    static struct stat memory;
    if (!has_shadow()) return status->st_dev;
    if (!memory.st_ino) sys(SYS_newfstatat, AT_FDCWD, IN_ROOT(MEMORY_PATH), &memory, 0);
    if (status->st_dev != memory.st_dev) return status->st_dev;
    if (status->st_ino == memory.st_ino) return MEMORY_DEVICE;
    return may_be_own(status) && find_mount(folder, path ?: "", flags) == IN_MEMORY ? MEMORY_DEVICE : status->st_dev;
}

/* Return the blocks of an app's own files on a mount. */
static uint64_t count_used(enum mount mount) {
    touches++;
    return has_shadow() ? ask(USED_BLOCKS, mount == IN_MEMORY, 0) : 0;
}

/* The real machine's folders count as the disk too.  File systems without a size, such as /proc, stay as they are. */
static void replace_figures(struct statfs *status, enum mount mount) {
    if (mount == ON_MACHINE && !status->f_blocks) return;
    uint64_t blocks = (mount == IN_MEMORY ? TOTAL_MEMORY / 2 : DISK_BYTES) / BLOCK, used = count_used(mount);
    *status = (struct statfs){.f_bsize = BLOCK, .f_frsize = BLOCK, .f_blocks = blocks, .f_files = FILES, .f_ffree = FILES / 2};
    status->f_type = mount == IN_MEMORY ? TMPFS_MAGIC : EXT4_SUPER_MAGIC;
    status->f_bfree = status->f_bavail = used < blocks ? blocks - used : 0;
    status->f_namelen = NAME_MAX;
    status->f_flags = HAS_FLAGS | ST_RELATIME;
}

int statfs(const char *path, struct statfs *status) {
    const char *located = LOCATED(path);
    if (sys(SYS_statfs, located, status)) return -1;
    if (is_cgroup_path(path)) *status = (struct statfs){.f_type = CGROUP2_SUPER_MAGIC, .f_bsize = BLOCK, .f_frsize = BLOCK, .f_namelen = NAME_MAX};
    else replace_figures(status, has_shadow() ? find_mount(AT_FDCWD, located, 0) : ON_MACHINE);
    return 0;
}
ALIAS(statfs64, statfs);

int fstatfs(int file, struct statfs *status) {
    if (sys(SYS_fstatfs, file, status)) return -1;
    replace_figures(status, has_shadow() ? find_mount_of(file) : ON_MACHINE);
    return 0;
}
ALIAS(fstatfs64, fstatfs);

/* Fill `status` from `plain` if the call that wrote it has succeeded, and return that call's result. */
static int convert(int result, const struct statfs *plain, struct statvfs *status) {
    if (result) return result;
    *status = (struct statvfs){
        .f_bsize = plain->f_bsize, .f_frsize = plain->f_frsize, .f_blocks = plain->f_blocks, .f_bfree = plain->f_bfree, .f_bavail = plain->f_bavail,
        .f_files = plain->f_files, .f_ffree = plain->f_ffree, .f_favail = plain->f_ffree, .f_flag = plain->f_flags & ~HAS_FLAGS, .f_namemax = plain->f_namelen,
    };
    return 0;
}

int statvfs(const char *path, struct statvfs *status) {
    struct statfs plain;
    return convert(statfs(path, &plain), &plain, status);
}
ALIAS(statvfs64, statvfs);

int fstatvfs(int file, struct statvfs *status) {
    struct statfs plain;
    return convert(fstatfs(file, &plain), &plain, status);
}
ALIAS(fstatvfs64, fstatvfs);
