package address

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func (b *bench) startSpread(ids string, env ...string) (targets []Target) {
	for i, id := range strings.Fields(ids) {
		target := b.start(id, 20001+i, env...)
		target.Spread = true
		targets = append(targets, target)
	}
	return targets
}

// awaitShares waits until just these instances answer, each at least half as often as its share.
func (b *bench) awaitShares(ids string, who func() string) {
	b.Helper()
	const asked = 90
	b.await("answers from "+ids, func() string {
		seen := map[string]int{}
		for range asked {
			seen[who()]++
		}
		if strings.Join(slices.Sorted(maps.Keys(seen)), " ") != ids || slices.Min(slices.Collect(maps.Values(seen))) < asked/len(seen)/2 {
			return fmt.Sprint(seen)
		}
		return ""
	})
}

func TestSpread(t *testing.T) {
	inEachWay(t, func(b *bench, way Way) {
		who := func() string {
			c := b.dial()
			defer c.Close()
			name := c.ask("who")
			if direct := c.ask("from") == c.LocalAddr().String(); direct != (way == Kernel) {
				return name + ", the other way"
			}
			return name
		}
		targets := append(b.startSpread("a b c"), b.start("spare", 20009))
		b.set(0, targets...)
		b.awaitShares("a b c", who)
		b.set(0, targets[1:]...)
		b.awaitShares("b c", who)
		b.set(0, targets...)
		for _, k := range [][2]string{{"b", "a c"}, {"a", "c"}, {"c", "spare"}} {
			b.kill(k[0])
			b.awaitShares(k[1], who)
		}
	})
}

func TestSpreadDatagrams(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.set(0, b.startSpread("a b", "LISTEN=datagrams")...)
	answered := false
	b.awaitShares("a b", func() string {
		c, err := net.Dial("udp", net.JoinHostPort(b.host, "8000"))
		testkit.Check(t, err)
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		fmt.Fprint(c, "who")
		name := make([]byte, 1)
		if _, err := c.Read(name); err != nil {
			if answered {
				t.Fatalf("the first datagram of a client was lost: %v", err)
			}
			return err.Error()
		}
		answered = true
		return string(name)
	})
}
