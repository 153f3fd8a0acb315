/* Makes the socket $STAND_IN_WATCHDOG/device look like a watchdog device; see stand_in.py.
 *
 * Opening connects to the socket, so the kernel itself reports the last close, whatever forks and
 * dies. Writes need no help. Every real watchdog device is hidden.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <linux/watchdog.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/un.h>
#include <unistd.h>

#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
#define SYSFS "/sys/dev/char/4095:0/"

static int fail(int number) { errno = number; return -1; }

static int is_device(const char *path) {
    const char *directory = getenv("STAND_IN_WATCHDOG");
    size_t length = directory ? strlen(directory) : 0;
    return length && !strncmp(path, directory, length) && !strcmp(path + length, "/device");
}

/* An answer is one integer: a result, or a negative error number. */
static int answer(int fd) {
    int value;
    ssize_t got;
    do got = recv(fd, &value, sizeof value, 0); while (got < 0 && errno == EINTR);
    return got != sizeof value ? fail(ENODEV) : value < 0 ? fail(-value) : value;
}

static int open_device(const char *path, int flags) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | (flags & O_CLOEXEC ? SOCK_CLOEXEC : 0), 0);
    snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
    if (fd >= 0 && (connect(fd, (struct sockaddr *)&address, sizeof address) || answer(fd) < 0)) {
        int number = errno;
        close(fd);
        return fail(number);
    }
    return fd;
}

int open64(const char *path, int flags, ...) {
    char moved[4096];
    va_list rest;
    va_start(rest, flags);
    mode_t mode = va_arg(rest, mode_t);
    va_end(rest);
    if (!strncmp(path, "/dev/watchdog", 13)) return fail(ENOENT);
    if (is_device(path)) return open_device(path, flags);
    if (!strncmp(path, SYSFS, strlen(SYSFS)) && getenv("STAND_IN_WATCHDOG")) {
        snprintf(moved, sizeof moved, "%s/%s", getenv("STAND_IN_WATCHDOG"), path + strlen(SYSFS));
        path = moved;
    }
    return NEXT(open64)(path, flags, mode);
}

int stat64(const char *path, struct stat64 *found) {
    int result = fstatat64(AT_FDCWD, path, found, 0);
    if (!result && is_device(path)) {
        found->st_mode = S_IFCHR | (found->st_mode & 07777);
        found->st_rdev = makedev(4095, 0);
    }
    return result;
}

/* What a Python calls that was built for glibc 2.32 or older. */
int __xstat64(int version, const char *path, struct stat64 *found) {
    (void)version;
    return stat64(path, found);
}

int ioctl(int fd, unsigned long request, ...) {
    va_list rest;
    va_start(rest, request);
    int *argument = va_arg(rest, int *);
    va_end(rest);
    const char *name;
    switch ((unsigned)request) { /* the kernel's own numbers, so that flip's are checked */
    case WDIOC_GETSUPPORT: name = "support"; break;
    case WDIOC_SETOPTIONS: name = "options"; break;
    case WDIOC_SETTIMEOUT: name = "set"; break;
    case WDIOC_GETTIMEOUT: name = "get"; break;
    default: return NEXT(ioctl)(fd, request, argument);
    }
    char text[40];
    int length = snprintf(text, sizeof text, "ioctl %s %d", name, *argument);
    int value = send(fd, text, length, MSG_NOSIGNAL) < 0 ? fail(ENODEV) : answer(fd);
    if (value >= 0) *argument = value;
    return value < 0 ? -1 : 0;
}
