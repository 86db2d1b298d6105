package wait

import (
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	t.Parallel()
	b, seen := Backoff{First: time.Second, Most: 5 * time.Second}, map[time.Duration]bool{}
	for range 20 {
		for _, seconds := range []int{1, 2, 4, 5, 5} {
			got, mean := b.Next(), time.Duration(seconds)*time.Second
			if got < mean/2 || got > mean*3/2 {
				t.Fatalf("pause of %v, want about %v", got, mean)
			}
			seen[got] = true
		}
		b.Reset()
	}
	if len(seen) < 50 {
		t.Errorf("only %d of 100 pauses differ", len(seen))
	}
}
