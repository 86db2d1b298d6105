// Adds the lead of internal/testkit/clock to gettimeofday, by which PostgreSQL dates its commits.
#include <fcntl.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *lead = MAP_FAILED;

__attribute__((constructor)) static void follow(void) {
	int fd = open("/etc/clock-lead", O_RDONLY);
	if (fd >= 0) {
		lead = mmap(NULL, sizeof *lead, PROT_READ, MAP_SHARED, fd, 0);
		close(fd);
	}
}

int gettimeofday(struct timeval *tv, void *zone) {
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	tv->tv_sec = now.tv_sec + (lead == MAP_FAILED ? 0 : *lead);
	tv->tv_usec = now.tv_nsec / 1000;
	return 0;
}
