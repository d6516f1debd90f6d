/* List folders in an order that does not depend on the real file system.
 *
 * As in ext4, the position of an entry is a hash of its name, so a listing can continue after other entries were added or removed.
 * In an app's own folders the hash depends on the seed.  The kernel's order in /proc is already the same everywhere. */
#include "lockstep.h"

#include <linux/magic.h>
#include <stddef.h>
#include <sys/statfs.h>

#define FIRST_HASH 3 /* "." and ".." come first */
#define POSITIONS (1 << 30) /* every file system can seek that far */

/* `is_sorted` is 0 in /proc.  `index` names the next entry. */
static struct listing { DIR *folder; struct dirent *entries; size_t count, index; int is_sorted; struct listing *next; } *listings;

static int is_in_proc(int folder) {
    struct statfs system;
    return sys(SYS_fstatfs, folder, &system) == 0 && system.f_type == PROC_SUPER_MAGIC;
}

static off_t find_position(const char *name, uint64_t seed) {
    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0) return strlen(name);
    for (; *name; name++) seed = mix_bits(seed + (unsigned char)*name);
    return FIRST_HASH + seed % POSITIONS;
}

static int compare_positions(const void *first, const void *second) {
    const struct dirent *left = first, *right = second;
    return left->d_off - right->d_off ?: strcmp(left->d_name, right->d_name);
}

static int append_entry(struct listing *listing, const char *real, size_t size, off_t position) {
    size_t count = listing->count;
    if (!(count & (count + 1))) { /* the room doubles */
        struct dirent *larger = realloc(listing->entries, (2 * count + 1) * sizeof *larger);
        if (!larger) return -1;
        listing->entries = larger;
    }
    if (size > sizeof *listing->entries) return fail(ENAMETOOLONG);
    memcpy(&listing->entries[count], real, size);
    listing->entries[listing->count++].d_off = position;
    return 0;
}

/* Read the rest of a real folder, and sort the entries that lie after `start`.  Return -1 on failure. */
static int load_entries(struct listing *listing, int folder, off_t start) {
    uint64_t seed = has_shadow() && is_own(folder, NULL, CHANGES) ? shared->listing_seed : 0;
    char real[8192] __attribute__((aligned(8)));
    long size;
    while ((size = sys(SYS_getdents64, folder, real, sizeof real - sizeof(struct dirent))) > 0) {
        for (char *place = real; place < real + size; place += ((struct dirent *)place)->d_reclen) {
            const struct dirent *entry = (struct dirent *)place;
            off_t position = find_position(entry->d_name, seed);
            if (position <= start || is_volatile(folder, entry->d_name)) continue;
            if (append_entry(listing, place, entry->d_reclen, position)) return -1;
        }
    }
    if (listing->count) qsort(listing->entries, listing->count, sizeof *listing->entries, compare_positions);
    return size;
}

/* Copy the entries that fit, and advance `position`.  Entries with one position stay together, because the next call starts after it. */
static long copy_entries(const struct listing *listing, char *buffer, size_t size, off_t *position) {
    size_t used = 0, complete = 0;
    for (size_t index = 0; index < listing->count; index++) {
        const struct dirent *entry = &listing->entries[index];
        if (used + entry->d_reclen > size) return complete ? (long)complete : fail(EINVAL);
        memcpy(buffer + used, entry, entry->d_reclen);
        used += entry->d_reclen;
        if (index + 1 < listing->count && entry[1].d_off == entry->d_off) continue;
        complete = used;
        *position = entry->d_off;
    }
    return complete;
}

/* The descriptor's offset keeps the position, so lseek, dup and fork work as usual.  Cost: each call reads the whole folder. */
long list_folder(int folder, void *buffer, size_t size) {
    note_read_at("list", folder, ".");
    if (is_in_proc(folder)) return list_proc_folder(folder, buffer, size);
    off_t position = sys(SYS_lseek, folder, 0, SEEK_CUR);
    if (position < 0) return sys(SYS_getdents64, folder, buffer, size);
    struct listing listing = {0};
    sys(SYS_lseek, folder, 0, SEEK_SET);
    long result = load_entries(&listing, folder, position) ?: copy_entries(&listing, buffer, size, &position);
    free(listing.entries);
    return sys(SYS_lseek, folder, position, SEEK_SET) < 0 ? -1 : result;
}

ssize_t getdents64(int folder, void *buffer, size_t size) { return list_folder(folder, buffer, size); }

/* -- directory streams --------------------------------------------------------------------------- */

static struct listing **find_listing(DIR *folder) {
    struct listing **link = &listings;
    while (*link && (*link)->folder != folder) link = &(*link)->next;
    return link;
}

static void forget_listing(DIR *folder) {
    struct listing **link = find_listing(folder), *found = *link;
    if (!found) return;
    *link = found->next;
    free(found->entries);
    free(found);
}

/* Return the listing of a stream, which is read at the first call, or NULL on failure.  A removed folder is empty. */
static struct listing *open_listing(DIR *folder) {
    struct listing **link = find_listing(folder);
    if (*link) return *link;
    int error = errno;
    struct listing *added = malloc(sizeof *added);
    if (!added) return NULL;
    *added = (struct listing){.folder = folder, .is_sorted = !is_in_proc(dirfd(folder)), .next = listings};
    listings = added;
    if (added->is_sorted && load_entries(added, dirfd(folder), 0) && errno != ENOENT) {
        forget_listing(folder);
        return NULL;
    }
    errno = error;
    return added;
}

struct dirent *readdir(DIR *folder) {
    struct listing *listing = open_listing(folder);
    if (!listing) return NULL;
    struct dirent *entry = NULL;
    if (!listing->is_sorted) entry = read_proc_entry(folder);
    else if (listing->index < listing->count) entry = &listing->entries[listing->index++];
    if (entry && entry->d_type == DT_LNK && is_app()) entry->d_type = DT_UNKNOWN; /* the caller must ask, which project_links.c notices */
    return entry;
}
ALIAS(readdir64, readdir);

int readdir_r(DIR *folder, struct dirent *copy, struct dirent **result) {
    *result = NULL;
    if (!open_listing(folder)) return errno;
    const struct dirent *entry = readdir(folder);
    if (entry) *result = memcpy(copy, entry, offsetof(struct dirent, d_name) + strlen(entry->d_name) + 1);
    return 0;
}
ALIAS(readdir64_r, readdir_r);

long telldir(DIR *folder) {
    const struct listing *listing = open_listing(folder);
    if (!listing || !listing->is_sorted) return REAL(telldir)(folder);
    return listing->index ? listing->entries[listing->index - 1].d_off : 0;
}

void seekdir(DIR *folder, long position) {
    struct listing *listing = open_listing(folder);
    if (!listing || !listing->is_sorted) {
        REAL(seekdir)(folder, position);
        return;
    }
    listing->index = 0;
    while (listing->index < listing->count && listing->entries[listing->index].d_off <= position) listing->index++;
}

void rewinddir(DIR *folder) {
    forget_listing(folder);
    REAL(rewinddir)(folder);
}

int closedir(DIR *folder) {
    forget_listing(folder);
    forget_proc_folder(folder);
    return REAL(closedir)(folder);
}

typedef int entry_filter(const struct dirent *);
typedef int entry_order(const struct dirent **, const struct dirent **);

static int compare_pointed(const void *first, const void *second) { return compare_positions(*(void *const *)first, *(void *const *)second); }

/* The real function reads with calls that cannot be replaced, so it only collects the entries. */
int scandirat(int folder, const char *path, struct dirent ***result, entry_filter *accepts, entry_order *compare) {
    if (folder == AT_FDCWD || *path == '/') note_read("list", path);
    else note_read_at("list", folder, path);
    char room[PATH_MAX];
    path = locate_at(folder, path, room);
    int count = REAL(scandirat)(folder, path, result, NULL, NULL), kept = 0;
    if (count < 0) check_shortage(errno);
    if (count <= 0) return count;
    struct dirent **entries = *result;
    uint64_t seed = has_shadow() && is_own(folder, path, CHANGES | FOLLOWS) ? shared->listing_seed : 0;
    for (int index = 0; index < count; index++) entries[index]->d_off = find_position(entries[index]->d_name, seed);
    qsort(entries, count, sizeof *entries, compare_pointed);
    for (int index = 0; index < count; index++) {
        if (!accepts || accepts(entries[index])) entries[kept++] = entries[index];
        else free(entries[index]);
    }
    if (compare) qsort(entries, kept, sizeof *entries, (comparison_fn_t)compare);
    return kept;
}
ALIAS(scandirat64, scandirat);

int scandir(const char *path, struct dirent ***result, entry_filter *accepts, entry_order *compare) {
    return scandirat(AT_FDCWD, path, result, accepts, compare);
}
ALIAS(scandir64, scandir);
