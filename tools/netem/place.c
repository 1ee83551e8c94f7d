/* SPDX-License-Identifier: MIT */
/* Namespaces and TUN devices; see the header. */
#include "place.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <linux/virtio_net.h>
#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#ifndef TUN_F_USO4 /* newer than Debian 12's headers */
#define TUN_F_USO4 0x20
#define TUN_F_USO6 0x40
#endif

enum { QUEUE_PACKETS = 10000 };

static void cannot(const char *what, const char *needs)
{
    const bool no_right = errno == EPERM || errno == EACCES || errno == ENOENT || errno == ENODEV ||
                          errno == ENXIO || errno == ENOSPC;

    fprintf(stderr, "linkemu: %s: %s%s%s%s\n", what, strerror(errno), no_right ? " (needs " : "",
            no_right ? needs : "", no_right ? ")" : "");
    exit(no_right ? PLACE_REFUSED : 1);
}

static const char namespace_needs[] = "root or unprivileged user namespaces";
static const char tun_needs[] = "access to /dev/net/tun: run modprobe tun, or run as root";

static void must(int result, const char *what, const char *needs)
{
    if (result < 0)
        cannot(what, needs);
}

static int open_current(void)
{
    const int fd = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);

    must(fd, "/proc/self/ns/net", namespace_needs);
    return fd;
}

/* ---------- a user's own ---------- */

static void write_text(const char *path, const char *text)
{
    const size_t len = strlen(text);
    const int fd = open(path, O_WRONLY | O_CLOEXEC);

    if (fd < 0 || write(fd, text, len) != (ssize_t)len)
        cannot(path, namespace_needs);
    close(fd);
}

void place_enter_user_namespace(void)
{
    const unsigned int uid = geteuid();
    const unsigned int gid = getegid();
    char map[64];

    if (uid == 0)
        return;
    must(unshare(CLONE_NEWUSER), "creating a user namespace", namespace_needs);
    write_text("/proc/self/setgroups", "deny");
    snprintf(map, sizeof map, "0 %u 1", uid);
    write_text("/proc/self/uid_map", map);
    snprintf(map, sizeof map, "0 %u 1", gid);
    write_text("/proc/self/gid_map", map);
}

/* ---------- network namespaces ---------- */

static void configure(int control, unsigned long request, struct ifreq *r, const char *what)
{
    must(ioctl(control, request, r), what, tun_needs);
}

static int open_control(void)
{
    const int control = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    must(control, "opening a socket", namespace_needs);
    return control;
}

void place_open(struct place *place)
{
    struct ifreq loopback = {.ifr_name = "lo", .ifr_flags = IFF_UP | IFF_RUNNING};
    int control;

    must(unshare(CLONE_NEWNET), "creating a network namespace", namespace_needs);
    place->net = open_current();
    place->tun = -1;
    place->trains = false;
    control = open_control();
    configure(control, SIOCSIFFLAGS, &loopback, "starting the loopback device");
    close(control);
}

static void set_address(struct ifreq *r, const char *text)
{
    struct sockaddr_in name = {.sin_family = AF_INET};

    if (inet_pton(AF_INET, text, &name.sin_addr) != 1)
        abort();
    memcpy(&r->ifr_addr, &name, sizeof name);
}

/* Trains since Linux 6.2; before, a packet at a time. */
static bool ask_for_trains(int tun)
{
    return ioctl(tun, TUNSETOFFLOAD, (unsigned long)(TUN_F_CSUM | TUN_F_USO4 | TUN_F_USO6)) == 0;
}

void place_add_tun(struct place *place, const char *address, int mtu, bool trains)
{
    struct ifreq r = {.ifr_name = "link0", .ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    int head_len = (int)sizeof(struct virtio_net_hdr);
    int control;

    must(setns(place->net, CLONE_NEWNET), "entering the new namespace", namespace_needs);
    place->tun = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    must(place->tun, "/dev/net/tun", tun_needs);
    configure(place->tun, TUNSETIFF, &r, "creating a TUN device");
    must(ioctl(place->tun, TUNSETVNETHDRSZ, &head_len), "setting the TUN header size", tun_needs);
    place->trains = trains && ask_for_trains(place->tun);
    control = open_control();
    set_address(&r, address);
    configure(control, SIOCSIFADDR, &r, "setting the TUN address");
    set_address(&r, "255.255.255.0");
    configure(control, SIOCSIFNETMASK, &r, "setting the TUN netmask");
    r.ifr_mtu = mtu;
    configure(control, SIOCSIFMTU, &r, "setting the TUN MTU");
    r.ifr_qlen = QUEUE_PACKETS;
    if (ioctl(control, SIOCSIFTXQLEN, &r) < 0 && errno != EPERM) /* a user's own root may not */
        cannot("setting the TUN queue length", tun_needs);
    r.ifr_flags = IFF_UP | IFF_RUNNING | IFF_POINTOPOINT | IFF_NOARP;
    configure(control, SIOCSIFFLAGS, &r, "starting the TUN device");
    close(control);
}

/* Checksums stay offloaded, because older kernels refuse UDP_SEGMENT otherwise. */
void place_stop_trains(struct place *place)
{
    if (place->trains)
        must(ioctl(place->tun, TUNSETOFFLOAD, (unsigned long)TUN_F_CSUM), "ending UDP batches",
             tun_needs);
    place->trains = false;
}
