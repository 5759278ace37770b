/* An LD_PRELOAD shim that fails or delays syncs and writes of the files below one directory, as set in a control file.
 * BANYAN_DISK_CONTROL names that file. It is memory-mapped, so a running process sees changes immediately.
 * `disk.rs` writes it and shares its layout: 8-byte integers, then the NUL-terminated directory path.
 *
 * If enabled, the data that a write overwrites is saved in an undo log until the next sync; `disk.rs` restores it to simulate
 * a power cut. The control file also sets the skew of the wall clock. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { SYNC_ERRNO, SYNC_FAILS, WRITE_ERRNO, WRITE_FAILS, SYNC_DELAY_MS, SYNCS_FAILED, WRITES_FAILED, SYNCS_DELAYED, CLOCK_AHEAD_S, KEEPS,
       SYNCS_SPARED };
enum { FOLDER_AT = 512, SIZE = 4096 };

static volatile uint64_t *control;
static const char *control_path;
static __typeof__(&clock_gettime) real_clock;

__attribute__((constructor)) static void map_control(void) {
    real_clock = (__typeof__(real_clock))dlsym(RTLD_NEXT, "clock_gettime");
    const char *path = control_path = getenv("BANYAN_DISK_CONTROL");
    int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0) return;
    void *at = mmap(NULL, SIZE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    if (at != MAP_FAILED) control = at;
}

/* Whether the file is below the configured directory. */
static int is_ours(int fd) {
    char link[64], path[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) return 0;
    path[length] = 0;
    const char *folder = (const char *)control + FOLDER_AT;
    size_t long_ = strlen(folder);
    return long_ > 0 && strncmp(path, folder, long_) == 0;
}

/* Decrements a counter, or returns 0 if it is already 0. UINT64_MAX means unlimited. */
static int takes(int left) {
    uint64_t now = __atomic_load_n(&control[left], __ATOMIC_SEQ_CST);
    do {
        if (!now) return 0;
    } while (!__atomic_compare_exchange_n(&control[left], &now, now == UINT64_MAX ? now : now - 1, 0, __ATOMIC_SEQ_CST,
                                          __ATOMIC_SEQ_CST));
    return 1;
}

/* Returns the errno to inject into this call, or 0. Decrements the number of remaining failures. */
static int fails(int fd, int error, int left, int count) {
    uint64_t wanted = control ? control[error] : 0;
    if (!wanted || !is_ours(fd) || (error == SYNC_ERRNO && takes(SYNCS_SPARED)) || !takes(left)) return 0;
    __atomic_fetch_add(&control[count], 1, __ATOMIC_SEQ_CST);
    return (int)wanted;
}

static void delay(int fd) {
    uint64_t ms = control ? control[SYNC_DELAY_MS] : 0;
    if (!ms || !is_ours(fd)) return;
    __atomic_fetch_add(&control[SYNCS_DELAYED], 1, __ATOMIC_SEQ_CST);
    /* Sleep in short steps, so that removing the delay takes effect promptly. */
    for (uint64_t slept = 0; slept < ms && slept < control[SYNC_DELAY_MS]; slept += 10) {
        struct timespec piece = {0, 10 * 1000 * 1000};
        nanosleep(&piece, NULL);
    }
}

/* Undo log record of one unsynced write; `kept` bytes of the old data follow. */
struct replaced {
    uint64_t when, at, count, file_size, kept;
};
static pthread_mutex_t keeping = PTHREAD_MUTEX_INITIALIZER;

static uint64_t now(void) {
    struct timespec time;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &time);
    return (uint64_t)time.tv_sec * 1000000000 + time.tv_nsec;
}

/* Aborts on failure: with an incomplete undo log, a test would report false data loss or miss real loss. */
static void must(int holds, const char *what) {
    if (holds) return;
    fprintf(stderr, "disk shim: cannot %s: %s\n", what, strerror(errno));
    abort();
}

/* Builds the path of the file's undo log from its inode and birth time, which together are unique. */
static int keeper_of(int fd, struct statx *file, char path[PATH_MAX]) {
    if (!control || !control[KEEPS]) return 0;
    if (statx(fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, file) || !S_ISREG(file->stx_mode)) return 0;
    if (!is_ours(fd)) return 0;
    return snprintf(path, PATH_MAX, "%s.kept/%llu-%lld-%u", control_path, (unsigned long long)file->stx_ino,
                    (long long)file->stx_btime.tv_sec, file->stx_btime.tv_nsec) < PATH_MAX;
}

/* Saves the old data before a write of `count` bytes. An `at` of -1 means the current file offset. */
static void keep(int fd, off64_t at, size_t count) {
    struct statx file;
    char path[PATH_MAX], self[64];
    if (!keeper_of(fd, &file, path)) return;
    if (at < 0) at = fcntl(fd, F_GETFL) & O_APPEND ? (off64_t)file.stx_size : lseek(fd, 0, SEEK_CUR);
    pthread_mutex_lock(&keeping);
    uint64_t there = (uint64_t)at < file.stx_size ? file.stx_size - at : 0;
    struct replaced head = {now(), at, count, file.stx_size, there < count ? there : count};
    char *record = malloc(sizeof head + head.kept);
    must(record != NULL, "remember what is replaced");
    /* The file may be open for writing only. */
    snprintf(self, sizeof self, "/proc/self/fd/%d", fd);
    int old = open(self, O_RDONLY | O_CLOEXEC), kept = open(path, O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0600);
    must(old >= 0 && kept >= 0, "open what is replaced");
    /* The read can be short if another thread has just truncated the file. */
    ssize_t read = syscall(SYS_pread64, old, record + sizeof head, head.kept, at);
    must(read >= 0, "read what is replaced");
    head.kept = read;
    memcpy(record, &head, sizeof head);
    /* A single write: a process killed during it leaves a truncated record, and has not modified the file yet. */
    must(syscall(SYS_write, kept, record, sizeof head + head.kept) == (ssize_t)(sizeof head + head.kept), "keep it");
    close(old);
    close(kept);
    free(record);
    pthread_mutex_unlock(&keeping);
}

/* Called after a sync that started at `since`. Drops the records of earlier writes, which are now durable. */
static void forget(int fd, uint64_t since) {
    struct statx file;
    char path[PATH_MAX], next[PATH_MAX + 8];
    if (!keeper_of(fd, &file, path)) return;
    pthread_mutex_lock(&keeping);
    int kept = open(path, O_RDWR | O_CLOEXEC);
    if (kept >= 0) {
        struct replaced head;
        off64_t from = 0, end = lseek(kept, 0, SEEK_END);
        while (from < end) {
            must(syscall(SYS_pread64, kept, &head, sizeof head, from) == sizeof head, "read what was kept");
            if (head.when >= since) break;
            from += sizeof head + head.kept;
        }
        if (from >= end) {
            must(!ftruncate(kept, 0), "forget what is on disk");
        } else if (from > 0) {
            /* Keep the writes made during the sync. Replace the log atomically, in case the process is killed. */
            char *rest = malloc(end - from);
            must(rest && syscall(SYS_pread64, kept, rest, end - from, from) == end - from, "read what was kept");
            snprintf(next, sizeof next, "%s.next", path);
            int shorter = open(next, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0600);
            must(syscall(SYS_write, shorter, rest, end - from) == end - from && !rename(next, path), "keep the rest");
            close(shorter);
            free(rest);
        }
        close(kept);
    }
    pthread_mutex_unlock(&keeping);
}

static size_t length_of(const struct iovec *parts, int count) {
    size_t length = 0;
    for (int part = 0; part < count; part++) length += parts[part].iov_len;
    return length;
}

/* Rust reads the wall clock only through this function. Timers use the monotonic clock, which is not skewed. */
int clock_gettime(clockid_t clock, struct timespec *time) {
    int failed = real_clock ? real_clock(clock, time) : (int)syscall(SYS_clock_gettime, clock, time);
    if (!failed && control && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
        time->tv_sec += (int64_t)control[CLOCK_AHEAD_S];
    return failed;
}

#define REAL(name) ((__typeof__(&name))real(#name))
static void *real(const char *name) {
    void *found = dlsym(RTLD_NEXT, name);
    if (!found) abort();
    return found;
}

/* A real disk retries before it fails, so syncs that started later can complete first. */
static const struct timespec UNTIL_FAILURE = {0, 50 * 1000 * 1000};

/* `lasting`: whether a successful call makes the data durable. */
#define SYNC(name, parameters, arguments, lasting)                                \
    int name parameters {                                                         \
        static __typeof__(&name) next;                                            \
        if (!next) next = REAL(name);                                             \
        uint64_t since = now();                                                   \
        delay(fd);                                                                \
        int error = fails(fd, SYNC_ERRNO, SYNC_FAILS, SYNCS_FAILED);              \
        if (error) {                                                              \
            nanosleep(&UNTIL_FAILURE, NULL);                                      \
            errno = error;                                                        \
            return -1;                                                            \
        }                                                                         \
        int result = next arguments;                                              \
        if (lasting && !result) forget(fd, since);                                \
        return result;                                                            \
    }

#define WRITE(name, parameters, arguments, at, length)                            \
    ssize_t name parameters {                                                     \
        static __typeof__(&name) next;                                            \
        if (!next) next = REAL(name);                                             \
        int error = fails(fd, WRITE_ERRNO, WRITE_FAILS, WRITES_FAILED);           \
        if (error) {                                                              \
            errno = error;                                                        \
            return -1;                                                            \
        }                                                                         \
        keep(fd, at, length);                                                     \
        return next arguments;                                                    \
    }

SYNC(fsync, (int fd), (fd), 1)
SYNC(fdatasync, (int fd), (fd), 1)
SYNC(sync_file_range, (int fd, off64_t from, off64_t count, unsigned int flags), (fd, from, count, flags), 0)
WRITE(write, (int fd, const void *bytes, size_t count), (fd, bytes, count), -1, count)
WRITE(pwrite, (int fd, const void *bytes, size_t count, off_t at), (fd, bytes, count, at), at, count)
WRITE(pwrite64, (int fd, const void *bytes, size_t count, off64_t at), (fd, bytes, count, at), at, count)
WRITE(writev, (int fd, const struct iovec *parts, int count), (fd, parts, count), -1, length_of(parts, count))
WRITE(pwritev, (int fd, const struct iovec *parts, int count, off_t at), (fd, parts, count, at), at, length_of(parts, count))
