// Preloaded by scripts/faults/flaky-tests. Makes syncs slow, and pauses threads at random where a busy
// scheduler would: after they wake up, and after they wake another thread.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define REAL(name)                                                                                 \
    static __typeof__(name) *real;                                                                 \
    if (!real) real = dlsym(RTLD_NEXT, #name)

static long sync_ms_max, pause_ms_max, pause_one_in;

static long setting(const char *name) {
    const char *value = getenv(name);
    return value ? atol(value) : 0;
}

__attribute__((constructor)) static void read_settings(void) {
    sync_ms_max = setting("DELAYS_SYNC_MS");
    pause_ms_max = setting("DELAYS_PAUSE_MS");
    pause_one_in = setting("DELAYS_ONE_IN");
}

// Xorshift with a state for each thread, because a lock would change the schedule.
static long random_below(long bound) {
    static __thread uint64_t state;
    if (state == 0) {
        struct timespec now;
        clock_gettime(CLOCK_MONOTONIC, &now);
        state = ((uint64_t)now.tv_nsec * 0x9e3779b97f4a7c15) | 1;
    }
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    return (long)(state % (uint64_t)bound);
}

// Most delays are short and a few are long, because a race needs one side to be fast.
static void sleep_up_to(long ms) {
    if (ms <= 0) return;
    int saved = errno;
    long us = random_below(ms * 1000) >> random_below(12);
    nanosleep(&(struct timespec){us / 1000000, us % 1000000 * 1000}, NULL);
    errno = saved;
}

static long sometimes_pause(long result) {
    if (pause_one_in > 0 && random_below(pause_one_in) == 0) sleep_up_to(pause_ms_max);
    return result;
}

int fdatasync(int fd) {
    REAL(fdatasync);
    sleep_up_to(sync_ms_max);
    return real(fd);
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms) {
    REAL(epoll_wait);
    return (int)sometimes_pause(real(fd, events, count, timeout_ms));
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    REAL(writev);
    return sometimes_pause(real(fd, parts, count));
}

// Rust's locks, condition variables and thread parking all call futex through this function.
long syscall(long number, ...) {
    REAL(syscall);
    long a[6];
    va_list list;
    va_start(list, number);
    for (int i = 0; i < 6; i++) a[i] = va_arg(list, long);
    va_end(list);
    long result = real(number, a[0], a[1], a[2], a[3], a[4], a[5]);
    return number == SYS_futex ? sometimes_pause(result) : result;
}
