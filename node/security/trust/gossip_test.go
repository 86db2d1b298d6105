package trust

import (
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
)

// A node accepts a new gossip key before it sends with it, and the old one for a while after that, however often it looks and restarts.
func TestNextKeys(t *testing.T) {
	t.Parallel()
	old, wanted := make([]byte, gossipKeySize), slices.Repeat([]byte{1}, gossipKeySize)
	at := time.Unix(1_800_000_000, 0)
	if _, _, missing := nextKeys([][]byte{old}, nameOf(wanted), at, at); !missing {
		t.Fatal("a key that it lacks is not missing")
	}
	if next, again, missing := nextKeys([][]byte{old}, nil, at, at); missing || !again.IsZero() || len(next) != 1 {
		t.Error("the first key is not enough while State names none")
	}
	keys, since := [][]byte{old, wanted}, at
	var sent, alone time.Duration
	for now := at; alone == 0 && now.Sub(at) < time.Minute; now = now.Add(100 * time.Millisecond) {
		next, again, missing := nextKeys(keys, nameOf(wanted), since, now)
		if missing || !again.IsZero() && !again.After(now) {
			t.Fatalf("after %v: missing %v, again at %v", now.Sub(at), missing, again)
		}
		if slices.EqualFunc(keys, next, slices.Equal[[]byte]) {
			continue
		}
		keys, since = next, now
		switch {
		case !slices.Equal(keys[0], wanted):
			t.Fatal("it sends with the old key again")
		case len(keys) == 1:
			alone = now.Sub(at)
		default:
			sent = now.Sub(at)
		}
	}
	if sent < sendAfter || alone < sent+dropAfter {
		t.Errorf("sent with after %v, alone after %v", sent, alone)
	}
}

// Whoever has the CA's key makes the same gossip key of a salt; its name does not tell it.
func TestGossipKeyOfACA(t *testing.T) {
	t.Parallel()
	ca, err := mesh.NewCA("test")
	if err != nil {
		t.Fatal(err)
	}
	named, err := newGossipKey(ca)
	if err != nil {
		t.Fatal(err)
	}
	again, err := gossipKey(ca, named.Salt)
	if err != nil || !slices.Equal(nameOf(again), named.Name) || slices.Equal(again[:16], named.Name) {
		t.Errorf("%x is not named %x: %v", again, named.Name, err)
	}
	if other, _ := newGossipKey(ca); slices.Equal(other.Name, named.Name) {
		t.Error("two new keys are the same")
	}
}
