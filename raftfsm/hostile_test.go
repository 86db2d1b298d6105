package raftfsm

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// TestHostileEntries: a worker has the leader write all that was ever in the log, and what it makes of that with names that it knows. Apply does
// not panic, which would stop every node, and State loses or gains nothing that is others'.
func TestHostileEntries(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	in, err := readRecorded(fmt.Sprintf("testdata/log-of-state-%d.gz", state.StateVersion))
	if err != nil {
		t.Fatal(err)
	}
	var said []state.Command
	for _, entry := range in.Entries {
		cmds, err := codec.DecodeCommands(entry)
		if err != nil {
			t.Fatal(err)
		}
		said = append(said, cmds[:min(len(cmds), 20)]...)
	}
	byType := map[reflect.Type][]state.Command{}
	for _, c := range said {
		byType[reflect.TypeOf(c)] = append(byType[reflect.TypeOf(c)], c)
	}
	s, taken := &state.State{}, map[string]int{}
	for i, entry := range in.Entries {
		cmds, _ := codec.DecodeCommands(entry)
		s, _ = state.Apply(s, uint64(i+1), cmds)
		if i%20 != 0 || s.Version < 3 || s.Nodes.Len() < 2 {
			continue
		}
		h := newHostile(s, uint64(i))
		for _, typ := range codec.CommandTypes() {
			for range 4 {
				c := byType[typ][h.IntN(len(byType[typ]))]
				if h.IntN(4) > 0 {
					c = h.forge(c)
				}
				next, res := state.Apply(h.s, uint64(i+2), []state.Command{state.From{Node: h.id}, c})
				if lost := h.others(next); lost != "" {
					t.Fatalf("entry %d: a worker's %T %+v: %+v changes %s", i+1, c, c, res[1], lost)
				}
				if res[1].Code == state.OK {
					taken[typ.Name()]++
				}
			}
		}
	}
	for _, own := range []string{"UpdateNode", "Claims", "Reports", "HoldSnapshots"} {
		if taken[own] == 0 {
			t.Errorf("no %s was taken, not even about itself: what was tried proves little: %v", own, taken)
		}
	}
}

// hostile is a worker, in a State in which it is one.
type hostile struct {
	*rand.Rand
	s     *state.State
	id    string
	names []string // that it knows, its own more often
}

func newHostile(s *state.State, seed uint64) *hostile {
	h := &hostile{Rand: rand.New(rand.NewPCG(seed, 1))}
	var ids []string
	for id, n := range s.Nodes.All() {
		if !n.Removed && !n.Down {
			ids = append(ids, id)
		}
	}
	h.id = ids[h.IntN(len(ids))]
	as := *s
	self := s.Nodes.At(h.id)
	self.Server = false
	as.Nodes = s.Nodes.Set(h.id, self)
	h.s = &as
	for key, r := range s.Instances.All() {
		h.names = append(h.names, key, r.Service)
	}
	for key, snap := range s.Snapshots.All() {
		h.names = append(h.names, key, snap.ID)
	}
	for id := range s.Tokens.All() {
		h.names = append(h.names, id)
	}
	own := []string{h.id}
	for key := range s.Instances.Prefix(h.id + "/") {
		own = append(own, key)
	}
	for range len(h.names)/len(own) + 1 {
		h.names = append(h.names, own...)
	}
	return h
}

// forge changes a command here and there. It mostly speaks of the worker, or it would be refused at once.
func (h *hostile) forge(c state.Command) state.Command {
	v := reflect.New(reflect.TypeOf(c)).Elem()
	v.Set(reflect.ValueOf(c))
	h.change("", v)
	if was, ok := c.(state.Enrol); ok { // the leader refuses an id that is not the key's before the log: see node's TestHostileWorker_Long
		v.FieldByName("ID").SetString(was.ID)
	}
	return v.Interface().(state.Command)
}

func (h *hostile) change(name string, v reflect.Value) {
	if _, isTime := v.Interface().(time.Time); isTime {
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				h.change(f.Name, v.Field(i))
			}
		}
	case reflect.String:
		switch {
		case (name == "Node" || name == "ID") && h.IntN(5) > 0:
			v.SetString(h.id)
		case h.IntN(3) == 0 || name == "Instance":
			v.SetString(h.names[h.IntN(len(h.names))])
		}
	case reflect.Uint64:
		switch {
		case name == "Epoch" && h.IntN(5) > 0:
			v.SetUint(h.s.Nodes.At(h.id).Epoch)
		case name == "Generation" && h.IntN(3) > 0:
			v.SetUint(h.s.Systems.At(simSystem).Generation)
		case h.IntN(4) == 0:
			v.SetUint([]uint64{0, 1, 1 << 63, ^uint64(0)}[h.IntN(4)])
		}
	case reflect.Int, reflect.Int64:
		if h.IntN(4) == 0 {
			v.SetInt([]int64{0, -1, 1 << 62, -1 << 63}[h.IntN(4)])
		}
	case reflect.Pointer:
		if h.IntN(2) == 0 {
			v.SetZero()
		} else if !v.IsNil() {
			to := reflect.New(v.Type().Elem())
			to.Elem().Set(v.Elem())
			h.change(name, to.Elem())
			v.Set(to)
		}
	case reflect.Slice:
		all := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(all, v)
		for i := range all.Len() {
			h.change(name, all.Index(i))
		}
		v.Set(all)
	}
}

// others returns what another State has changed of what the worker has nothing to do with; "" for nothing.
func (h *hostile) others(next *state.State) string {
	mine := func(key string) bool { return key == h.id || strings.HasPrefix(key, h.id+"/") }
	had := func(component string) bool {
		c := h.s.Custody.At(component)
		return c.Node == h.id || c.From == h.id
	}
	none := func(string) bool { return false }
	found := []string{
		differs("node", h.s.Nodes, next.Nodes, mine), differs("removal", h.s.Removed, next.Removed, none), differs("token", h.s.Tokens, next.Tokens, none),
		differs("API token", h.s.APITokens, next.APITokens, none), differs("certificate", h.s.Certificates, next.Certificates, none),
		differs("person", h.s.People, next.People, none), differs("system", h.s.Systems, next.Systems, none), differs("intent", h.s.Intents, next.Intents, none),
		differs("instance", h.s.Instances, next.Instances, mine), differs("specification", h.s.Specs, next.Specs, none),
		differs("reservation", h.s.Reservations, next.Reservations, none), differs("build", h.s.Builds, next.Builds, none),
		differs("custody", h.s.Custody, next.Custody, had), differs("policy", h.s.Policies, next.Policies, none), differs("secret", h.s.Secrets, next.Secrets, none),
		differs("lease", h.s.Leases, next.Leases, func(key string) bool { l := h.s.Leases.At(key); return l.Holder == h.id || !l.Binds() }),
		differs("pending generation", h.s.Pending, next.Pending, none),
	}
	if next.Snapshots != h.s.Snapshots {
		found = append(found, differs("snapshot", h.snapshots(h.s), h.snapshots(next), func(key string) bool { return !h.s.Snapshots.Has(key) }))
	}
	if !reflect.DeepEqual(h.s.Cluster, next.Cluster) || h.s.Version != next.Version {
		found = append(found, "the cluster")
	}
	return strings.Join(slices.DeleteFunc(found, func(what string) bool { return what == "" }), ", ")
}

// snapshots returns those of a State as far as they are not the worker's word: that it holds a copy is.
func (h *hostile) snapshots(s *state.State) state.Table[state.Snapshot] {
	var out state.Table[state.Snapshot]
	for key, snap := range s.Snapshots.All() {
		snap.Holders = slices.DeleteFunc(slices.Clone(snap.Holders), func(id string) bool { return id == h.id })
		if c := h.s.Custody.At(state.CustodyKey(snap.System, snap.Service, snap.Container)); c.Node != h.id && c.From != h.id {
			out = out.Set(key, snap)
		}
	}
	return out
}

func differs[V any](what string, before, after state.Table[V], but func(key string) bool) string {
	if any(before) == any(after) {
		return ""
	}
	for key, v := range before.All() {
		if now, ok := after.Get(key); !but(key) && (!ok || !reflect.DeepEqual(v, now)) {
			return fmt.Sprintf("%s %s from %+v to %+v", what, key, v, now)
		}
	}
	for key := range after.All() {
		if !but(key) && !before.Has(key) {
			return fmt.Sprintf("%s %s, which is new", what, key)
		}
	}
	return ""
}
