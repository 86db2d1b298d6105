package codec

import (
	"bytes"
	"errors"
	"testing"

	"pgregory.net/rapid"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// drawState makes a State with a few rows in every table. Keys are what Apply would give where an index needs it.
func drawState(t *rapid.T) *state.State {
	s := &state.State{Version: 1, Index: rapid.Uint64().Draw(t, "index"), Cluster: draw[state.Cluster](t)}
	fill(t, &s.Nodes, nil)
	fill(t, &s.Removed, nil)
	fill(t, &s.Tokens, nil)
	fill(t, &s.Systems, nil)
	fill(t, &s.Intents, nil)
	fill(t, &s.Gens, nil)
	fill(t, &s.Instances, func(r *state.Instance) string { return r.Key })
	fill(t, &s.Specs, nil)
	fill(t, &s.Reservations, func(r *state.Reservation) string { return r.Key() })
	fill(t, &s.Counters, nil)
	fill(t, &s.Builds, nil)
	fill(t, &s.Custody, nil)
	fill(t, &s.Pending, nil)
	fill(t, &s.Proposals, nil)
	fill(t, &s.People, nil)
	fill(t, &s.APITokens, nil)
	fill(t, &s.Secrets, nil)
	fill(t, &s.Receivers, nil)
	fill(t, &s.Certificates, nil)
	fill(t, &s.Replication, nil)
	fill(t, &s.Entrances, nil)
	fill(t, &s.Arrivals, nil)
	fill(t, &s.Addresses, nil)
	fill(t, &s.DNSRecords, nil)
	fill(t, &s.Losses, nil)
	fill(t, &s.KnownPorts, nil)
	fill(t, &s.Silences, nil)
	fill(t, &s.Alerts, nil)
	fill(t, &s.Keys, nil)
	state.Reindex(s)
	return s
}

func fill[V any](t *rapid.T, table *state.Table[V], key func(*V) string) {
	for range rapid.IntRange(0, 2).Draw(t, "rows") {
		v := draw[V](t)
		k := rapid.SampledFrom([]string{"", "a", "default/7", "n1/x", "\xff"}).Draw(t, "key")
		if key != nil {
			k = key(&v)
		}
		*table = table.Set(k, v)
	}
}

func TestCheckpointRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := drawState(t)
		var first, second bytes.Buffer
		if err := WriteState(&first, s); err != nil {
			t.Fatal(err)
		}
		got, err := ReadState(bytes.NewReader(first.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		if d := modeltest.DiffStates(s, got); d != "" {
			t.Fatal(d)
		}
		if err := WriteState(&second, got); err != nil || !bytes.Equal(first.Bytes(), second.Bytes()) {
			t.Fatalf("written twice, the bytes differ (%v)", err)
		}
		if Digest(s) != Digest(got) || !bytes.HasSuffix(first.Bytes(), digestOf(s)) {
			t.Fatal("the digest is not the checksum at the end")
		}
	})
}

func digestOf(s *state.State) []byte { d := Digest(s); return d[:] }

func TestDigestSeesEveryTable(t *testing.T) {
	t.Parallel()
	base := &state.State{Version: 1, Index: 7}
	seen := map[[32]byte]string{Digest(base): "nothing"}
	for name, change := range map[string]func(*state.State){
		"index":   func(s *state.State) { s.Index++ },
		"cluster": func(s *state.State) { s.Cluster.Epoch++ },
		"node":    func(s *state.State) { s.Nodes = s.Nodes.Set("n1", state.Node{ID: "n1"}) },
		"counter": func(s *state.State) { s.Counters = s.Counters.Set("ports", 1) },
		"row":     func(s *state.State) { s.Instances = s.Instances.Set("n1/a", state.Instance{Phase: state.Active}) },
		"custody": func(s *state.State) { s.Custody = s.Custody.Set("a/b/c", state.Custody{Node: "n1"}) },
	} {
		s := *base
		change(&s)
		if same, dup := seen[Digest(&s)]; dup {
			t.Errorf("%s and %s have one digest", name, same)
		}
		seen[Digest(&s)] = name
	}
}

func sampleCheckpoint(t testing.TB) []byte {
	t.Helper()
	s := &state.State{Version: 1, Index: 9, Cluster: state.Cluster{ID: "c"}}
	s.Nodes = s.Nodes.Set("n1", state.Node{ID: "n1", Name: "m1"}).Set("n2", state.Node{ID: "n2", Name: "m2"})
	s.Counters = s.Counters.Set("ports", 8000)
	var b bytes.Buffer
	if err := WriteState(&b, s); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestEveryDamagedByteIsSeen(t *testing.T) {
	t.Parallel()
	good := sampleCheckpoint(t)
	for i := range good {
		bad := bytes.Clone(good)
		bad[i] ^= 0x21
		if _, err := ReadState(bytes.NewReader(bad)); err == nil {
			t.Errorf("byte %d changed: no error", i)
		}
		if _, err := ReadState(bytes.NewReader(good[:i])); err == nil {
			t.Errorf("cut at byte %d: no error", i)
		}
	}
	if _, err := ReadState(bytes.NewReader(append(bytes.Clone(good), 0))); err == nil {
		t.Error("a byte more: no error")
	}
}

func TestCheckpointsThatNeedAnUpgrade(t *testing.T) {
	t.Parallel()
	var newer bytes.Buffer
	if err := WriteState(&newer, &state.State{Version: state.StateVersion + 1}); err != nil {
		t.Fatal(err)
	}
	format := sampleCheckpoint(t)
	format[len(CheckpointMagic)]++
	for name, b := range map[string][]byte{
		"state version": newer.Bytes(),
		"format":        format,
		"unknown table": rawCheckpoint(section{Table: 99, Rows: 0}),
		"unknown field": rawCheckpoint(section{Table: 2, Rows: 1}, []any{"n1", map[int]string{1: "m1", 77: "new"}}),
	} {
		_, err := ReadState(bytes.NewReader(b))
		if must := (*MustUpgradeError)(nil); !errors.As(err, &must) {
			t.Errorf("%s: %v, want a MustUpgradeError", name, err)
		}
	}
}

// rawCheckpoint has a header and then the records given; its end does not matter to those who use it.
func rawCheckpoint(records ...any) []byte {
	var b bytes.Buffer
	w := recordWriter{w: &b}
	w.raw(append([]byte(CheckpointMagic), CheckpointVersion))
	w.record(header{Version: 1})
	for _, r := range records {
		w.record(r)
	}
	return b.Bytes()
}

func FuzzReadState(f *testing.F) {
	f.Add(sampleCheckpoint(f))
	f.Add(rawCheckpoint(section{Table: 1, Rows: 1 << 60}))
	f.Add([]byte(CheckpointMagic + "\x01\xff\xff\xff\xff\x0f"))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := ReadState(bytes.NewReader(b))
		if err != nil {
			return
		}
		var again bytes.Buffer
		if err := WriteState(&again, s); err != nil {
			t.Fatal(err)
		}
		got, err := ReadState(&again)
		if err != nil || Digest(s) != Digest(got) {
			t.Fatalf("read, written and read again it differs (%v)", err)
		}
	})
}
