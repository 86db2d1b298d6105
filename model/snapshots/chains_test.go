package snapshots_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const archived = "default/pg/postgresql"

func atMinute(n int) time.Time { return time.Date(2030, 1, 1, 0, n, 0, 0, time.UTC) }

// chained returns a State with a snapshot each minute. A word's first letter is the chain. Then: ! asked for, + verified, - bad, 2 copied.
func chained(words string) *state.State {
	s, from := &state.State{}, map[string]time.Time{}
	s.Policies = s.Policies.Set("default/pg", state.StatePolicy{Managed: true, Copies: 2})
	s.Nodes = s.Nodes.Set("dead", state.Node{Down: true}).Set("other", state.Node{})
	for i, word := range strings.Fields(words) {
		if from[word[:1]].IsZero() {
			from[word[:1]] = atMinute(i + 1)
		}
		x := state.Snapshot{System: "default", Service: "pg", Container: "postgresql", Generation: uint64(i + 1), ID: fmt.Sprint(i), Of: 1, Holders: []string{"dead"},
			Archive: state.Archive{Chain: word[:1], Lineage: "l", From: from[word[:1]], Until: atMinute(i + 1), LastWAL: fmt.Sprint(i + 1), Routine: !strings.Contains(word, "!")}}
		switch word[1:] {
		case "+":
			x.Proven, x.Verification.Verdict = atMinute(0), state.VerdictVerified
		case "-":
			x.Verification.Verdict = state.VerdictBad
		case "2":
			x.Holders = append(x.Holders, "other")
		}
		s.Snapshots = s.Snapshots.Set(x.Key(), x)
	}
	return s
}

func TestRetentionCountsChains(t *testing.T) {
	for words, want := range map[string]string{
		"a a b b b b":     "[2 6]",
		"a! a b! b c c":   "[3 4 6]",
		"a+ a a b c d":    "[1 3 5 6]",
		"a2 a2 a a":       "[2 4]",
		"a b c- c d- d d": "[1 2 5 7]",
	} {
		s := chained(words)
		drop := snapshots.Surplus(s, "default", func(string) state.StatePolicy { return state.StatePolicy{Keep: 2} })
		var left []uint64
		for key, x := range s.Snapshots.All() {
			if !slices.Contains(drop, key) {
				left = append(left, x.Generation)
			}
		}
		if fmt.Sprint(left) != want {
			t.Errorf("%s: %v are left, want %s", words, left, want)
		}
	}
}

func TestChainOutlivesItsNode(t *testing.T) {
	s := chained("a2 a2 a")
	if head, _ := snapshots.OpenChain(s, archived, "l"); head.Generation != 2 || snapshots.ArchivedWAL(s, archived, "l", "replica") != "2" {
		t.Errorf("a replica must continue snapshot 2, not %d, and keep the WAL after it", head.Generation)
	}
	if _, ok := snapshots.OpenChain(s, archived, "restored"); ok {
		t.Error("restored data continue a chain")
	}
}

func TestCoverage(t *testing.T) {
	snaps := chained("a a b a b c c c-").ComponentSnapshots(archived)
	for seconds, want := range map[int]uint64{0: 0, 60: 4, 200: 5, 330: 0, 400: 7, 480: 8, 481: 0} {
		if got, _ := snapshots.ChainAt(snaps, atMinute(0).Add(time.Duration(seconds)*time.Second)); got.Generation != want {
			t.Errorf("second %d: snapshot %d, want %d", seconds, got.Generation, want)
		}
	}
	if got := strings.ReplaceAll(snapshots.DescribeCoverage(snaps), "2030-01-01T00:", ""); got != "01:00Z to 05:00Z, 06:00Z to 08:00Z" {
		t.Error(got)
	}
	if ends := snapshots.ClosedChains(snaps, snaps[7:], 4); len(ends) != 1 || ends[0].Generation != 5 {
		t.Errorf("a remote that has snapshot 4 needs 5, not %v", ends)
	}
}

func TestRemoteKeepsChainsWithoutPilingUp(t *testing.T) {
	const minutes, chainLasts = 5 * 24 * 60, 500
	var backups []snapshots.StoredBackup
	for m := minutes - 2; m >= 0; m -= 2 {
		backups = append(backups, snapshots.StoredBackup{ID: fmt.Sprint(m), At: atMinute(m), Rest: fmt.Sprint(m > minutes-20), Chains: map[string]time.Time{fmt.Sprint(m / chainLasts): atMinute(m)}})
	}
	kept := snapshots.RetainBackups(&state.State{}, state.Remote{}, backups)
	for m := chainLasts - 2; m < minutes; m += chainLasts {
		if kept[fmt.Sprint(m)] == "" {
			t.Errorf("the chain that ends in minute %d loses its end", m)
		}
	}
	if len(kept) > 70 || kept[fmt.Sprint(minutes-20)] != snapshots.KeptRecent {
		t.Errorf("want one backup an hour, and the last before a change: %v", kept)
	}
}

func TestDrillTargetFollowsMigrations(t *testing.T) {
	chain := state.Archive{Chain: "a", From: atMinute(10), Until: atMinute(20)}
	for _, k := range []struct {
		db, web, want int // minutes; of their starts
		covered       bool
	}{{1, 2, 10, true}, {12, 2, 12, true}, {12, 15, 15, true}, {12, 25, 20, true}, {25, 26, 20, false}} {
		c := modeltest.NewReplicated(t, "")
		for service, minute := range map[string]int{"pg": 0, "db": k.db, "web": k.web} {
			r := c.Instance(service)
			r.At = atMinute(minute)
			c.S.Instances = c.S.Instances.Set(r.Key, r)
		}
		if from, ok := snapshots.EarliestDrillTarget(c.S, c.Instance("db").InstanceSpec, chain); !from.Equal(atMinute(k.want)) || ok != k.covered {
			t.Errorf("%+v: %v, %t", k, from, ok)
		}
	}
}
