/* Resolve the names of the world's hosts.  The real resolver only ever sees numbers. */
#include "lockstep.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <stddef.h>

/* Write a host's address as text of at most INET6_ADDRSTRLEN bytes, and return 0.  Otherwise return EAI_NONAME or EAI_AGAIN, after the
 * time that the failure takes.  relay.py describes the answer. */
int resolve(const char *name, int family, char *text) {
    struct message message = {.kind = RESOLVE, .first = family};
    size_t size = strlen(name);
    touches++;
    if (!is_scheduled() || size > MAX_PAYLOAD) return EAI_NONAME;
    memcpy(message.payload, name, size);
    int64_t answer = exchange(&message, size, NULL, 0);
    if (answer < 0) {
        int64_t failure = -1 - answer, milliseconds = failure / 2;
        struct timespec left = {milliseconds / 1000, milliseconds % 1000 * 1000000};
        while (milliseconds && clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {}
        return failure % 2 ? EAI_AGAIN : EAI_NONAME;
    }
    snprintf(text, INET6_ADDRSTRLEN, "%.*s", (int)message.second, message.payload);
    return 0;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *given, struct addrinfo **result) {
    struct addrinfo hints = given ? *given : (struct addrinfo){0};
    char address[INET6_ADDRSTRLEN];
    if (name && !(hints.ai_flags & AI_NUMERICHOST)) {
        int failure = resolve(name, hints.ai_family, address);
        if (failure == EAI_AGAIN) return failure;
        if (!failure) name = address;
    }
    hints.ai_flags = (hints.ai_flags | AI_NUMERICHOST) & ~AI_ADDRCONFIG;
    return REAL(getaddrinfo)(name, service, &hints, result);
}

static int is_localhost(const void *address, int family) {
    return family == AF_INET && memcmp(address, &(in_addr_t){htonl(INADDR_LOOPBACK)}, sizeof(in_addr_t)) == 0;
}

/* Only 127.0.0.1 has a name. */
int getnameinfo(const struct sockaddr *address, socklen_t size, char *name, socklen_t room, char *service, socklen_t space, int flags) {
    int has_name = name && !(flags & NI_NUMERICHOST) && size >= sizeof(struct sockaddr_in)
        && is_localhost((const char *)address + offsetof(struct sockaddr_in, sin_addr), address->sa_family);
    if (has_name) flags &= ~NI_NAMEREQD;
    int failure = REAL(getnameinfo)(address, size, name, room, service, space, flags | NI_NUMERICHOST);
    if (has_name && !failure) snprintf(name, room, "localhost");
    return failure;
}

static int report_failure(int failure, struct hostent **result, int *error) {
    *result = NULL;
    *error = h_errno = failure == EAI_AGAIN ? TRY_AGAIN : HOST_NOT_FOUND;
    return 0;
}

/* The real function answers for a number without a lookup. */
int gethostbyname_r(const char *name, struct hostent *entry, char *buffer, size_t size, struct hostent **result, int *error) {
    char address[INET6_ADDRSTRLEN];
    int failure = resolve(name, AF_INET, address);
    if (!failure) name = address;
    if (inet_pton(AF_INET, name, &(struct in_addr){0}) != 1) return report_failure(failure, result, error);
    return REAL(gethostbyname_r)(name, entry, buffer, size, result, error);
}

struct hostent *gethostbyname(const char *name) {
    static struct hostent entry;
    static char buffer[1024];
    struct hostent *result = NULL;
    gethostbyname_r(name, &entry, buffer, sizeof buffer, &result, &h_errno);
    return result;
}

int gethostbyaddr_r(const void *address, socklen_t size, int family, struct hostent *entry, char *buffer, size_t room,
                    struct hostent **result, int *error) {
    if (size != sizeof(in_addr_t) || !is_localhost(address, family)) return report_failure(EAI_NONAME, result, error);
    int status = REAL(gethostbyname_r)("127.0.0.1", entry, buffer, room, result, error);
    if (*result) entry->h_name = (char *)"localhost";
    return status;
}

struct hostent *gethostbyaddr(const void *address, socklen_t size, int family) {
    static struct hostent entry;
    static char buffer[1024];
    struct hostent *result = NULL;
    gethostbyaddr_r(address, size, family, &entry, buffer, sizeof buffer, &result, &h_errno);
    return result;
}

/* The real function would write to the machine's log. */
void vsyslog(int priority UNUSED, const char *format, va_list arguments) {
    vfprintf(stderr, format, arguments);
    fputc('\n', stderr);
}

void syslog(int priority, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vsyslog(priority, format, arguments);
    va_end(arguments);
}

void __syslog_chk(int priority, int flag UNUSED, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vsyslog(priority, format, arguments);
    va_end(arguments);
}
