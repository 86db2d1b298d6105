package mesh

import (
	"testing"
	"time"
)

func TestSample(t *testing.T) {
	t.Parallel()
	const rtt = 400 * time.Millisecond
	now := time.Unix(1_800_000_000, 0)
	for _, offset := range []time.Duration{0, time.Minute, -57 * 365 * 24 * time.Hour} {
		if s := newSample(now, rtt, appendTimestamp(nil, now.Add(offset-rtt/2))); !s.HasOffset || s.Offset != offset {
			t.Errorf("a clock that is off by %v: %+v", offset, s)
		}
	}
	for size := range timestampSize {
		if s := newSample(now, rtt, make([]byte, size)); s.HasOffset || s.RTT != rtt {
			t.Errorf("an answer of %d bytes: %+v", size, s)
		}
	}
	old := newSample(now, rtt, nil)
	if newSample(now.Add(time.Second), 2*rtt, nil).shouldReplace(old) {
		t.Error("one slow answer replaces a recent sample")
	}
	if !newSample(now.Add(time.Minute), 2*rtt, nil).shouldReplace(old) || !newSample(now, rtt/2, nil).shouldReplace(old) {
		t.Error("an outdated sample stays")
	}
}
