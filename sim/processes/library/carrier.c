/* Run the executables into which nothing can be preloaded: static ones, and those for musl.
 *
 * exec.c starts a "carrier" in their place, which can be any small program for glibc.  Before the carrier's `main`, this library maps the
 * executable beside it as the kernel would have, and jumps there.  traps.c then catches all its calls. */
#include "lockstep.h"

#include <elf.h>
#include <sys/mman.h>
#include <sys/prctl.h>

/* These are for files that may lie anywhere.  The carrier and all libraries lie far above them. */
#define PROGRAM_BASE 0x10000000000
#define LOADER_BASE 0x20000000000
#define HEAP_START 0x30000000000
#define MAX_SEGMENTS 64
#define GO_NOTE "\4\0\0\0Go\0\0"

struct image { int file; Elf64_Ehdr header; Elf64_Phdr segments[MAX_SEGMENTS]; char loader[PATH_MAX]; };

char carried_path[PATH_MAX];

static int open_executable(const char *path) {
    path = LOCATED(path);
    return sys(SYS_faccessat, AT_FDCWD, path, X_OK) ? -1 : sys_own(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
}

/* Return 0 unless the open file is a program for this processor. */
static int read_image(int file, struct image *image) {
    *image = (struct image){.file = file};
    Elf64_Ehdr *header = &image->header;
    if (sys(SYS_pread64, file, header, sizeof *header, 0) != sizeof *header || memcmp(header->e_ident, ELFMAG, SELFMAG)) return 0;
    if (header->e_ident[EI_CLASS] != ELFCLASS64 || header->e_machine != EM_X86_64 || header->e_phnum > MAX_SEGMENTS) return 0;
    long size = header->e_phnum * sizeof *image->segments;
    if (!size || sys(SYS_pread64, file, image->segments, size, header->e_phoff) != size) return 0;
    for (const Elf64_Phdr *segment = image->segments; segment < image->segments + header->e_phnum; segment++) {
        if (segment->p_type == PT_INTERP) sys(SYS_pread64, file, image->loader, segment->p_filesz % PATH_MAX, segment->p_offset);
    }
    return header->e_type == ET_EXEC || header->e_type == ET_DYN;
}

/* -- before the exec ----------------------------------------------------------------------------- */

static int is_glibc_loader(const char *path) { return starts_with(basename(path), "ld-linux"); }

/* Return whether the file is a program that would not load this library.  `real` then has its absolute path, as the host sees it. */
static int is_unreachable(const char *path, char *real) {
    struct image image;
    int file = open_executable(path);
    if (file < 0) return 0;
    int is_program = read_image(file, &image);
    read_real_path(file, real);
    sys(SYS_close, file);
    if (!is_program || is_glibc_loader(*image.loader ? image.loader : path)) return 0;
    if (*image.loader && sys(SYS_faccessat, AT_FDCWD, LOCATED(image.loader), X_OK)) return 0; /* the kernel reports that */
    if (sys(SYS_faccessat, AT_FDCWD, real, F_OK)) snprintf(real, PATH_MAX, "%s", path); /* a file in memory */
    hide_root(real);
    return 1;
}

/* Open a file if it has the note of Go's linker, or return -1.  musl's loader would need the variables that Go must not see, so it is left out. */
int open_go_program(const char *path) {
    struct image image;
    int error = errno, is_go = 0, file = open_executable(path);
    int is_program = file >= 0 && read_image(file, &image) && (!*image.loader || is_glibc_loader(image.loader));
    for (int index = 0; is_program && index < image.header.e_phnum; index++) {
        char notes[512] = "";
        if (image.segments[index].p_type != PT_NOTE) continue;
        sys(SYS_pread64, file, notes, sizeof notes, image.segments[index].p_offset);
        is_go |= memmem(notes, sizeof notes, GO_NOTE, sizeof GO_NOTE - 1) != NULL;
    }
    if (file >= 0 && !is_go) sys(SYS_close, file);
    errno = error;
    return is_go ? file : -1;
}

/* Split the first line of a script into its interpreter and at most one argument.  Return their number. */
static int read_interpreter(const char *path, struct load *load) {
    int file = open_executable(path);
    if (file < 0) return 0;
    sys(SYS_pread64, file, load->line, sizeof load->line - 1, 0);
    sys(SYS_close, file);
    if (!starts_with(load->line, "#!")) return 0;
    char *end = load->line + strcspn(load->line, "\n"), *rest = load->line + strlen("#!");
    while (end[-1] == ' ' || end[-1] == '\t') end--;
    *end = 0;
    rest += strspn(rest, " \t");
    load->words[0] = strsep(&rest, " \t");
    if (!rest) return 1;
    load->words[1] = rest + strspn(rest, " \t");
    return 2;
}

/* Return whether the carrier has to load an executable or a script's interpreter, and describe that in `load`. */
int needs_carrier(const char *path, struct load *load) {
    *load = (struct load){0};
    if (!(shared->flags & TRAPS_CALLS)) return 0;
    int error = errno;
    load->count = read_interpreter(path, load);
    int result = is_unreachable(load->count ? load->words[0] : path, load->path);
    if (!result) *load = (struct load){0};
    errno = error;
    return result;
}

/* -- after the exec ------------------------------------------------------------------------------ */

static void map_segment(int file, uintptr_t base, const Elf64_Phdr *segment) {
    uintptr_t skipped = segment->p_vaddr % PAGE;
    char *start = (char *)(base + segment->p_vaddr - skipped), *data_end = start + skipped + segment->p_filesz;
    int rights = PROT_READ | (segment->p_flags & PF_W ? PROT_WRITE : 0) | (segment->p_flags & PF_X ? PROT_EXEC : 0);
    if (mmap(start, skipped + segment->p_memsz, rights, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) != start) abort_start(carried_path);
    if (!segment->p_filesz) return;
    if (mmap(start, data_end - start, rights, MAP_PRIVATE | MAP_FIXED, file, segment->p_offset - skipped) != start) abort_start(carried_path);
    if (segment->p_memsz > segment->p_filesz && rights & PROT_WRITE) memset(data_end, 0, -(uintptr_t)data_end % PAGE);
}

/* Return the distance by which the addresses of the file have moved. */
static uintptr_t map_image(const char *path, struct image *image, uintptr_t free_base) {
    if (!read_image(open_executable(path), image)) abort_start(path);
    uintptr_t base = image->header.e_type == ET_DYN ? free_base : 0;
    for (const Elf64_Phdr *segment = image->segments; segment < image->segments + image->header.e_phnum; segment++) {
        if (segment->p_type == PT_LOAD && segment->p_memsz) map_segment(image->file, base, segment);
    }
    sys(SYS_close, image->file);
    return base;
}

static uintptr_t find_segment_table(const struct image *image) {
    for (const Elf64_Phdr *segment = image->segments; segment < image->segments + image->header.e_phnum; segment++) {
        uintptr_t offset = image->header.e_phoff - segment->p_offset;
        if (segment->p_type == PT_LOAD && offset < segment->p_filesz) return segment->p_vaddr + offset;
    }
    return 0;
}

/* Start the executable at `carried_path`, with the carrier's stack.  This does not return. */
void run_carried(char **arguments) {
    struct image program, loader;
    uintptr_t base = map_image(carried_path, &program, PROGRAM_BASE), entry = base + program.header.e_entry;
    set_auxiliary(AT_PHDR, base + find_segment_table(&program));
    set_auxiliary(AT_PHNUM, program.header.e_phnum);
    set_auxiliary(AT_ENTRY, entry);
    set_auxiliary(AT_EXECFN, (uintptr_t)carried_path);
    set_auxiliary(AT_BASE, 0);
    if (*program.loader) {
        base = map_image(program.loader, &loader, LOADER_BASE);
        entry = base + loader.header.e_entry;
        set_auxiliary(AT_BASE, base);
    }
    sys(SYS_prctl, PR_SET_NAME, basename(carried_path));
    enter_program(entry, arguments - 1); /* the count of the arguments lies before them */
}

/* Act as the system call brk.  The real break belongs to the carrier's malloc. */
long move_break(uintptr_t wanted) {
    static uintptr_t end = HEAP_START;
    if (wanted < HEAP_START) return end;
    uintptr_t mapped = end + -end % PAGE, needed = wanted + -wanted % PAGE;
    int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE;
    if (needed > mapped && mmap((void *)mapped, needed - mapped, PROT_READ | PROT_WRITE, flags, -1, 0) == MAP_FAILED) return end;
    if (needed < mapped) munmap((void *)needed, mapped - needed);
    return end = wanted;
}
