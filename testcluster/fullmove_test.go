//go:build linux

package testcluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestMoveOffFullDisk_Long: a state leaves a node whose disk has no room for a snapshot of it, and State knows where that is.
func TestMoveOffFullDisk_Long(t *testing.T) {
	c := real(t, 3, WithDisk(160<<20))
	deployed(t, c.Node(0).Deploy(stateful("n2").Change("db", func(s *Service) { s.Pin = []string{"n2", "n3"} })))
	c.AwaitSettled(smokeTimeout, 1)
	from, err := nodeOf(c.Node(0), "db")
	if err != nil {
		t.Fatal(err)
	}
	w := startWriter(t, c, c.Node(0), "db")
	w.moreWrites(t, 20)
	big := make([]byte, 40<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(big)
	path := filepath.Join("state", "default", "db", "big")
	if err := os.WriteFile(filepath.Join(from.DataDir(), path), big, 0o644); err != nil {
		t.Fatal(err)
	}
	fill(t, from, 12<<20)
	r := cli(t, c.Node(0), "drain", from.Name, "--yes", "--timeout", "2m")
	if deployed(t, r); !strings.Contains(r.Stdout, "Nothing is left on "+from.Name) {
		t.Errorf("%s%s", r.Stdout, r.Stderr)
	}
	settledAnswers(t, c, 2, "1")
	to, err := nodeOf(c.Node(0), "db")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(to.DataDir(), path)); err != nil || !bytes.Equal(got, big) {
		t.Errorf("%d bytes came to %s: %v", len(got), to.Name, err)
	}
	w.moreWrites(t, 5)
	w.nothingLost(t)
	if !noted(events(t, c.Node(0)), from.Name, "sent", "the disk of "+from.Name+" is full") {
		t.Errorf("events: %v", events(t, c.Node(0)))
	}
	Await(t, "that State knows who has the snapshot", smokeTimeout, func() error {
		held := snapshots(t, c.Node(0), "db")[0].Holders
		if !slices.Contains(held, to.Name) || slices.Contains(held, from.Name) {
			return errors.New(fmt.Sprint(held))
		}
		return nil
	})
	deployed(t, cli(t, c.Node(0), "check"))
}
