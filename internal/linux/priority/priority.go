// Package priority sets how the kernel schedules this process: its niceness and its timer slack.
package priority

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Renice sets the niceness of all threads of this process: -20 (highest priority) to 19. Lowering it needs privilege. Later threads and processes
// inherit it. Renice also sets the niceness of the session's autogroup (sched_autogroup), which divides CPU time between sessions.
func Renice(nice int) error {
	err := forEachThread(func(id int) error {
		if err := unix.Setpriority(unix.PRIO_PROCESS, id, nice); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("set niceness %d: %w", nice, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	_ = os.WriteFile("/proc/self/autogroup", []byte(strconv.Itoa(nice)), 0) // ignore the error, because not every kernel has autogroups
	return nil
}

// timerSlack is how late the kernel may fire the timers of the agent and the keeper (process supervisor). Few of their timers are that short.
const timerSlack = time.Millisecond

// DefaultSlack is the kernel's default timer slack, which services run with.
const DefaultSlack = 50 * time.Microsecond

// Slacken sets the timer slack of this process, so that the kernel wakes it less often. Go's runtime monitor wakes every 20 microseconds
// while anything runs, which is a quarter of an idle agent's CPU time. Later threads and processes inherit the slack.
func Slacken() error {
	return forEachThread(func(id int) error {
		err := os.WriteFile(fmt.Sprintf("/proc/%d/timerslack_ns", id), []byte(strconv.FormatInt(timerSlack.Nanoseconds(), 10)), 0)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("set timer slack: %w", err)
		}
		return nil
	})
}

func forEachThread(f func(id int) error) error {
	for range 2 { // repeat, because a thread that was not yet visited may have created a new thread
		tasks, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return fmt.Errorf("list threads: %w", err)
		}
		for _, t := range tasks {
			id, err := strconv.Atoi(t.Name())
			if err != nil {
				continue
			}
			if err := f(id); err != nil {
				return err
			}
		}
	}
	return nil
}
