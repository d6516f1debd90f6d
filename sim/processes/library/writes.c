/* The calls that change the content of an open file and never wait.  Those that may wait are in transfers.c. */
#include "lockstep.h"

#include <sys/uio.h>

ssize_t pwrite(int file, const void *buffer, size_t size, off_t offset) {
    reach_file_point(POINT_WRITE, file);
    return record_write(sys(SYS_pwrite64, file, buffer, size, offset), file, offset, 0);
}
ALIAS(pwrite64, pwrite);

ssize_t pwritev(int file, const struct iovec *parts, int count, off_t offset) {
    reach_file_point(POINT_WRITE, file);
    return record_write(sys(SYS_pwritev, file, parts, count, offset), file, offset, 0);
}
ALIAS(pwritev64, pwritev);

ssize_t pwritev2(int file, const struct iovec *parts, int count, off_t offset, int flags) {
    if (flags & (RWF_SYNC | RWF_DSYNC) && !is_app()) note("sync", "RWF_SYNC or RWF_DSYNC");
    reach_file_point(POINT_WRITE, file);
    return record_write(sys(SYS_pwritev2, file, parts, count, offset, 0, flags), file, offset, flags);
}
ALIAS(pwritev64v2, pwritev2);

ssize_t copy_file_range(int source, off64_t *from, int file, off64_t *to, size_t size, unsigned flags) {
    reach_file_point(POINT_WRITE, file);
    off_t offset = to ? *to : -1;
    return record_write(sys(SYS_copy_file_range, source, from, file, to, size, flags), file, offset, 0);
}

int ftruncate(int file, off_t size) {
    reach_file_point(POINT_TRUNCATE, file);
    return record_path(sys(SYS_ftruncate, file, size), RESIZED, file, NULL, 0);
}
ALIAS(ftruncate64, ftruncate);

/* A mode can punch a hole, or move data. */
int fallocate(int file, int mode, off_t offset, off_t size) {
    reach_file_point(POINT_TRUNCATE, file);
    return record_path(sys(SYS_fallocate, file, mode, offset, size), mode ? REWRITTEN : RESIZED, file, NULL, 0);
}
ALIAS(fallocate64, fallocate);

int posix_fallocate(int file, off_t offset, off_t size) {
    reach_file_point(POINT_TRUNCATE, file);
    int error = REAL(posix_fallocate)(file, offset, size);
    return error ? error : record_path(0, RESIZED, file, NULL, 0);
}
ALIAS(posix_fallocate64, posix_fallocate);
