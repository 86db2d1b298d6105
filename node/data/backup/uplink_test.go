package backup

import (
	"testing"
	"time"
)

const slice = 32 << 10 // a remote sends so much at once

// send uploads for a minute through a line with an endless queue. It returns the share of the line that it used, and
// the longest wait in the queue.
func send(bytesPerSecond float64, trip func(elapsed, queue time.Duration) time.Duration) (used float64, worst time.Duration) {
	began := time.Unix(1e9, 0)
	now, drained, sent := began, began, 0.0
	history := [][2]time.Time{{began, began}} // when a slice was sent, and when it had left
	l := &uploadPacer{roundTrips: func() map[string]time.Duration {
		then := now.Add(-rateAdjustInterval) // a measurement is late
		for len(history) > 1 && history[1][0].Before(then) {
			history = history[1:]
		}
		seen := max(history[0][1].Sub(then), 0)
		jitter := now.Sub(began) % 997
		return map[string]time.Duration{"voter": trip(now.Sub(began), seen) + jitter, "dead": time.Second}
	}}
	for now.Sub(began) < time.Minute {
		for left := slice; left > 0; {
			n, pause := l.reserveBytes(now, left)
			now, left = now.Add(max(pause, time.Microsecond)), left-n
		}
		queue := max(drained.Sub(now), 0) + time.Duration(slice/bytesPerSecond*float64(time.Second))
		drained, sent, worst = now.Add(queue), sent+slice, max(worst, queue)
		history = append(history, [2]time.Time{now, drained})
	}
	return sent / bytesPerSecond / time.Minute.Seconds(), worst
}

func TestUploadsKeepTheQueueShort(t *testing.T) {
	t.Parallel()
	for rate, least := range map[float64]float64{125e3: 0.25, 500e3: 0.6, 2e6: 0.6, 12e6: 0.6, 120e6: 0.6} {
		used, worst := send(rate, func(_, queue time.Duration) time.Duration { return 20*time.Millisecond + queue })
		t.Logf("%.0f bytes a second: %.0f %% used, %v", rate, 100*used, worst)
		if used < least || worst.Seconds() > 0.3+slice/rate {
			t.Fail()
		}
	}
}

func TestUploadsGetUsedToALongerRoute(t *testing.T) {
	t.Parallel()
	used, _ := send(2e6, func(elapsed, queue time.Duration) time.Duration {
		if elapsed > 5*time.Second {
			queue += 200 * time.Millisecond
		}
		return queue
	})
	if used < 0.5 {
		t.Errorf("%.0f %% of the line were used", 100*used)
	}
}
