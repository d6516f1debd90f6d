/* Extended attributes.  Landlock does not guard them, so only these functions keep a host from changing those of real files. */
#include "lockstep.h"

#include <sys/xattr.h>

ssize_t getxattr(const char *path, const char *name, void *value, size_t size) { return sys(SYS_getxattr, LOCATED(path), name, value, size); }
ssize_t lgetxattr(const char *path, const char *name, void *value, size_t size) { return sys(SYS_lgetxattr, LOCATED(path), name, value, size); }
ssize_t listxattr(const char *path, char *list, size_t size) { return sys(SYS_listxattr, LOCATED(path), list, size); }
ssize_t llistxattr(const char *path, char *list, size_t size) { return sys(SYS_llistxattr, LOCATED(path), list, size); }

static int change_at_path(long call, enum access access, const char *path, const char *name, const void *value, size_t size, int flags) {
    path = LOCATED(path);
    return refuse_write(AT_FDCWD, path, access) ? -1 : sys(call, path, name, value, size, flags);
}

int setxattr(const char *path, const char *name, const void *value, size_t size, int flags) {
    return change_at_path(SYS_setxattr, CHANGES | FOLLOWS, path, name, value, size, flags);
}

int lsetxattr(const char *path, const char *name, const void *value, size_t size, int flags) {
    return change_at_path(SYS_lsetxattr, CHANGES, path, name, value, size, flags);
}

int fsetxattr(int file, const char *name, const void *value, size_t size, int flags) {
    return refuse_write(file, NULL, CHANGES) ? -1 : sys(SYS_fsetxattr, file, name, value, size, flags);
}

int removexattr(const char *path, const char *name) { return change_at_path(SYS_removexattr, CHANGES | FOLLOWS, path, name, NULL, 0, 0); }
int lremovexattr(const char *path, const char *name) { return change_at_path(SYS_lremovexattr, CHANGES, path, name, NULL, 0, 0); }
int fremovexattr(int file, const char *name) { return refuse_write(file, NULL, CHANGES) ? -1 : sys(SYS_fremovexattr, file, name); }
