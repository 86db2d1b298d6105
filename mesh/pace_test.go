package mesh

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
)

// slowLine is a model of a line with an endless queue.
type slowLine struct {
	mbit        float64
	rtt, jitter time.Duration
	detour      time.Duration // added to rtt after the connections have measured that
	senders     int           // they begin five seconds apart
}

// run sends for two minutes, and returns the share of the line that was used and the longest wait in its queue.
func (l slowLine) run() (used float64, longest time.Duration) {
	type ack struct {
		at  time.Time
		rtt time.Duration
	}
	type sender struct {
		transferThrottle
		wake  time.Time
		slice int
		acks  []ack
		stats quic.ConnectionStats
	}
	const length = 2 * time.Minute
	start, random := time.Unix(1e9+3, 0), rand.New(rand.NewPCG(1, 2))
	senders, free := make([]sender, l.senders), start
	for i := range senders {
		senders[i].wake = start.Add(time.Duration(i) * 5 * time.Second)
	}
	for now := start; now.Sub(start) < length; now = now.Add(time.Millisecond) {
		for i := range senders {
			for s := &senders[i]; !s.wake.After(now); {
				takes := time.Duration(float64(s.slice) * 8000 / l.mbit)
				queued := max(free.Sub(now), 0) + takes
				free, used, longest = now.Add(queued), used+takes.Seconds()/length.Seconds(), max(longest, queued)
				if s.stats.LatestRTT == 0 {
					s.stats.LatestRTT, s.stats.MinRTT = l.rtt+queued, l.rtt+queued
				}
				rtt := l.rtt + l.detour + queued + time.Duration(random.Float64()*float64(l.jitter))
				for s.acks = append(s.acks, ack{now.Add(rtt), rtt}); s.acks[0].at.Before(now); s.acks = s.acks[1:] {
					s.stats.PacketsReceived++
					s.stats.LatestRTT, s.stats.MinRTT = s.acks[0].rtt, min(s.stats.MinRTT, s.acks[0].rtt)
				}
				n, pause := s.reserveBytes(now, 64<<10, s.stats)
				s.slice, s.wake = n, now.Add(pause)
			}
		}
	}
	return used, longest
}

func TestTransfersFillTheLineButNotItsQueue(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, l := range []slowLine{
		{mbit: 2, rtt: ms, senders: 1},
		{mbit: 2, rtt: 30 * ms, senders: 4},
		{mbit: 20, rtt: ms, senders: 1},
		{mbit: 20, rtt: 50 * ms, senders: 3},
		{mbit: 20, rtt: 300 * ms, jitter: 80 * ms, senders: 1},
		{mbit: 20, rtt: ms, detour: 150 * ms, senders: 1},
		{mbit: 1000, rtt: ms, senders: 1},
	} {
		used, longest := l.run()
		if used < 0.7 || longest > time.Duration(l.senders)*100*ms+l.rtt {
			t.Errorf("%+v: %.0f%% of the line are used, and packets wait for up to %v", l, 100*used, longest)
		}
	}
}
