// Adds 2 ms to every sync of a process, as a network-attached disk would. Load it with LD_PRELOAD.
//
// Some syncs bypass libc, so a seccomp filter traps the system calls themselves. `bench compare`
// checks the delay against the broker's metrics (SLOW_SYNC_DELAY in bench/src/compare/syncs.rs).
#define _GNU_SOURCE
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#define DELAY_NS 2000000
// The filter allows a sync whose sixth argument, which no sync uses, has this value.
#define UNTRAPPED 0x736c6f77

#if defined(__x86_64__)
#define FIRST_ARGUMENT(context) ((context)->uc_mcontext.gregs[REG_RDI])
#define RESULT(context) ((context)->uc_mcontext.gregs[REG_RAX])
#elif defined(__aarch64__)
#define FIRST_ARGUMENT(context) ((context)->uc_mcontext.regs[0])
#define RESULT(context) ((context)->uc_mcontext.regs[0])
#else
#error "only x86_64 and aarch64 are supported"
#endif

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define SKIP_IF_EQUAL(value, then, otherwise) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, then, otherwise)
#define RETURN(action) BPF_STMT(BPF_RET | BPF_K, action)

static void sync_slowly(int signal, siginfo_t *info, void *raw_context) {
    (void)signal;
    ucontext_t *context = raw_context;
    int saved_errno = errno;
    long result = syscall(info->si_syscall, FIRST_ARGUMENT(context), 0L, 0L, 0L, 0L, (long)UNTRAPPED);
    RESULT(context) = result < 0 ? -errno : result;
    struct timespec remaining = {.tv_nsec = DELAY_NS};
    while (nanosleep(&remaining, &remaining) != 0 && errno == EINTR) {}
    errno = saved_errno;
}

__attribute__((constructor)) static void install(void) {
    struct sock_filter rules[] = {
        LOAD(nr),
        SKIP_IF_EQUAL(SYS_fsync, 2, 0),
        SKIP_IF_EQUAL(SYS_fdatasync, 1, 0),
        SKIP_IF_EQUAL(SYS_syncfs, 0, 3),
        LOAD(args[5]),
        SKIP_IF_EQUAL(UNTRAPPED, 1, 0),
        RETURN(SECCOMP_RET_TRAP),
        RETURN(SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {.len = sizeof rules / sizeof *rules, .filter = rules};
    struct sigaction action = {.sa_sigaction = sync_slowly, .sa_flags = SA_SIGINFO};
    if (sigaction(SIGSYS, &action, NULL) != 0 || prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) != 0 ||
        prctl(PR_SET_SECCOMP, (long)SECCOMP_MODE_FILTER, &filter) != 0) {
        perror("cannot install the filter that slows syncs down");
        exit(1);
    }
}
