/* A host's network interfaces, `lo` and `eth0`.  The kernel would describe the machine's, and libuuid would put their address into UUIDs. */
#include "lockstep.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <net/if_arp.h>
#include <linux/sockios.h>

#define LAST_REQUEST (SIOCDEVPRIVATE + 15)
#define LOCALLY_ADMINISTERED 2 /* the first byte of a MAC address that no vendor has */

static const struct interface interfaces[] = {
    {1, "lo", IFF_UP | IFF_RUNNING | IFF_LOOPBACK, 65536},
    {2, "eth0", IFF_UP | IFF_RUNNING, 1500},
};

/* This and the next function return NULL if there is no such interface. */
const struct interface *find_interface(int index) { return index >= 1 && index <= (int)COUNT(interfaces) ? &interfaces[index - 1] : NULL; }

const struct interface *find_named_interface(const char *name) {
    for (size_t place = 0; place < COUNT(interfaces); place++) {
        if (strcmp(name, interfaces[place].name) == 0) return &interfaces[place];
    }
    return NULL;
}

/* The networks are those of kernel/address.py. */
struct address find_address(const struct interface *interface, int family) {
    int is_loopback = interface->flags & IFF_LOOPBACK;
    struct address address = {.size = sizeof(struct in_addr), .prefix = 8};
    if (family == AF_INET6) address = (struct address){.size = sizeof(struct in6_addr), .prefix = is_loopback ? 128 : 64};
    char text[INET6_ADDRSTRLEN];
    if (is_loopback) inet_pton(family, family == AF_INET6 ? "::1" : "127.0.0.1", address.bytes);
    else if (resolve(shared->name, family, text) == 0) inet_pton(family, text, address.bytes);
    return address;
}

static in_addr_t find_ipv4(const struct interface *interface) {
    in_addr_t address;
    memcpy(&address, find_address(interface, AF_INET).bytes, sizeof address);
    return address;
}

static void write_address(struct ifreq *entry, in_addr_t address) {
    struct sockaddr_in full = {.sin_family = AF_INET, .sin_addr.s_addr = address};
    memcpy(&entry->ifr_addr, &full, sizeof full);
}

/* As in Docker, the MAC address ends with the IP address. */
struct sockaddr find_hardware_address(const struct interface *interface) {
    if (interface->flags & IFF_LOOPBACK) return (struct sockaddr){.sa_family = ARPHRD_LOOPBACK};
    struct sockaddr hardware = {.sa_family = ARPHRD_ETHER, .sa_data = {LOCALLY_ADMINISTERED}};
    in_addr_t address = find_ipv4(interface);
    memcpy(hardware.sa_data + IFHWADDRLEN - sizeof address, &address, sizeof address);
    return hardware;
}

/* A list without a buffer gets only the size. */
static int list_interfaces(struct ifconf *list) {
    int size = 0;
    for (size_t index = 0; index < COUNT(interfaces); index++) {
        struct ifreq entry = {0};
        if (list->ifc_buf && size + (int)sizeof entry > list->ifc_len) break;
        memcpy(entry.ifr_name, interfaces[index].name, IFNAMSIZ);
        write_address(&entry, find_ipv4(&interfaces[index]));
        if (list->ifc_buf) memcpy(list->ifc_buf + size, &entry, sizeof entry);
        size += sizeof entry;
    }
    list->ifc_len = size;
    return 0;
}

static int describe_interface(const struct interface *interface, unsigned request, struct ifreq *entry) {
    switch (request) {
    case SIOCGIFNAME: memcpy(entry->ifr_name, interface->name, IFNAMSIZ); return 0;
    case SIOCGIFINDEX: entry->ifr_ifindex = interface->index; return 0;
    case SIOCGIFFLAGS: entry->ifr_flags = interface->flags; return 0;
    case SIOCGIFMTU: entry->ifr_mtu = interface->mtu; return 0;
    case SIOCGIFHWADDR: entry->ifr_hwaddr = find_hardware_address(interface); return 0;
    case SIOCGIFADDR: write_address(entry, find_ipv4(interface)); return 0;
    case SIOCGIFNETMASK: write_address(entry, htonl(IN_CLASSA_NET)); return 0;
    case SIOCGIFBRDADDR: write_address(entry, INADDR_ANY); return 0;
    }
    note("missing", "changing a network interface or reading its details");
    return fail(EOPNOTSUPP);
}

int is_interface_request(unsigned request) { return request >= SIOCGIFNAME && request <= LAST_REQUEST && request != SIOCOUTQNSD; }

static int query_interface(unsigned request, struct ifreq *entry) {
    const struct interface *interface = request == SIOCGIFNAME ? find_interface(entry->ifr_ifindex) : find_named_interface(entry->ifr_name);
    return interface ? describe_interface(interface, request, entry) : fail(ENODEV);
}

/* The argument is copied, because Python passes unaligned buffers. */
int answer_interface_request(unsigned request, void *argument) {
    if (!argument) return fail(EFAULT);
    union { struct ifconf list; struct ifreq entry; } copy;
    size_t size = request == SIOCGIFCONF ? sizeof copy.list : sizeof copy.entry;
    memcpy(&copy, argument, size);
    if (request == SIOCGIFCONF ? list_interfaces(&copy.list) : query_interface(request, &copy.entry)) return -1;
    memcpy(argument, &copy, size);
    return 0;
}

/* Return whether a file would show the addresses of the machine's interfaces. */
int shows_real_interfaces(const char *path) {
    if (starts_with(path, "/sys/class/net/")) return strcmp(basename(path), "address") == 0;
    return strcmp(path, "/proc/net/if_inet6") == 0;
}
