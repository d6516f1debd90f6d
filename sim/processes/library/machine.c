/* Entropy, and the facts about the machine that must not differ between runs. */
#include "lockstep.h"

#include <sched.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/sysinfo.h>
#include <sys/utsname.h>

#define PROCESSORS 2
#define HASH_SEED_BYTES 16
#define DEVICE_BYTES 65536 /* the content of /dev/urandom for other calls than `read`, which never reaches an end */
#define DEVICE_MODE 01666

uint64_t mix_bits(uint64_t bits) {
    bits = (bits ^ (bits >> 30)) * 0xBF58476D1CE4E5B9;
    bits = (bits ^ (bits >> 27)) * 0x94D049BB133111EB;
    return bits ^ (bits >> 31);
}

/* The generator is SplitMix64. */
static uint64_t draw(void) { return mix_bits(shared->entropy += 0x9E3779B97F4A7C15); }

unsigned draw_below(unsigned limit) {
    touches++;
    return limit ? draw() % limit : 0;
}

/* A few bytes for which the caller would not wait are the seed of a hash table, which hosts may share. */
ssize_t getrandom(void *buffer, size_t size, unsigned flags) {
    touches += !flags || size > HASH_SEED_BYTES;
    for (size_t done = 0; done < size; done += sizeof(uint64_t)) {
        uint64_t bits = draw();
        memcpy((char *)buffer + done, &bits, size - done < sizeof bits ? size - done : sizeof bits);
    }
    return size;
}

int getentropy(void *buffer, size_t size) { return getrandom(buffer, size, 0) < 0 ? -1 : 0; }
void arc4random_buf(void *buffer, size_t size) { ssize_t drawn UNUSED = getrandom(buffer, size, GRND_NONBLOCK); }
uint32_t arc4random(void) { return draw_below(UINT32_MAX); }
uint32_t arc4random_uniform(uint32_t limit) { return draw_below(limit); }

/* These replace OpenSSL's generator, which PostgreSQL uses. */
int RAND_bytes(unsigned char *buffer, int size) { return getrandom(buffer, size, 0) == size; }
int RAND_poll(void) { return 1; }
int RAND_status(void) { return 1; }

int open_entropy(int flags) {
    int file = memfd_create("urandom", flags & O_CLOEXEC ? MFD_CLOEXEC : 0);
    for (int offset = 0; file >= 0 && offset < DEVICE_BYTES; offset += 4096) {
        char page[4096];
        sys(SYS_pwrite64, file, page, getrandom(page, sizeof page, 0), offset);
    }
    if (file >= 0) sys(SYS_fchmod, file, DEVICE_MODE);
    shared->has_entropy_file = is_app();
    return file;
}

int is_entropy_file(int file) {
    struct stat status;
    if (!shared->has_entropy_file || sys(SYS_fstat, file, &status)) return 0;
    return status.st_mode == (S_IFREG | DEVICE_MODE) && status.st_nlink == 0 && status.st_size == DEVICE_BYTES;
}

int gethostname(char *name, size_t size) {
    touches++;
    snprintf(name, size, "%s", shared->name);
    return 0;
}

int uname(struct utsname *result) {
    if (sys(SYS_uname, result)) return -1;
    snprintf(result->nodename, sizeof result->nodename, "%.64s", shared->name);
    strcpy(result->release, KERNEL_RELEASE);
    strcpy(result->version, "#1");
    return 0;
}

int getloadavg(double loads[], int count) {
    memset(loads, 0, count * sizeof *loads);
    return count;
}

/* Programs derive their number of workers and the sizes of their caches from these. */
long sysconf(int name) {
    extern long __sysconf(int);
    switch (name) {
    case _SC_NPROCESSORS_ONLN: case _SC_NPROCESSORS_CONF: return PROCESSORS;
    case _SC_OPEN_MAX: return getdtablesize();
    case _SC_CHILD_MAX: return find_limit(self, RLIMIT_NPROC).rlim_cur;
    case _SC_PHYS_PAGES: return get_phys_pages();
    case _SC_AVPHYS_PAGES: return get_avphys_pages();
    }
    return __sysconf(name);
}

long get_phys_pages(void) { return TOTAL_MEMORY / getpagesize(); }
long get_avphys_pages(void) { return FREE_MEMORY / getpagesize(); }

int sysinfo(struct sysinfo *result) {
    touches++;
    *result = (struct sysinfo){.uptime = shared->monotonic / SECOND, .totalram = TOTAL_MEMORY, .freeram = FREE_MEMORY, .procs = 1, .mem_unit = 1};
    return 0;
}

int get_nprocs(void) { return PROCESSORS; }

int sched_getaffinity(pid_t pid UNUSED, size_t size, cpu_set_t *set) {
    CPU_ZERO_S(size, set);
    for (int processor = 0; processor < PROCESSORS; processor++) CPU_SET_S(processor, size, set);
    return 0;
}
