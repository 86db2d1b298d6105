package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/sqlite"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// TestEveryTypeHasAModule: what can be written in a model can be run.
func TestEveryTypeHasAModule(t *testing.T) {
	t.Parallel()
	var known []string
	for _, m := range openModules(paths(t.TempDir()), nil, nil, nil) {
		if m.typ == types.Mirror { // no model names it
			continue
		}
		known = append(known, m.typ)
		if _, ok := m.Module.(activate.Stateful); !ok && types.Of(m.typ).Stateful {
			t.Errorf("%s has managed state, and its module knows none", m.typ)
		}
	}
	if slices.Sort(known); !slices.Equal(known, types.Names()) {
		t.Errorf("modules: %q, types: %q", known, types.Names())
	}
}

// seer is a module of which only Observe is used: the rest is nil.
type seer struct {
	activate.Module
	see func(ctx context.Context) ([]activate.Running, error)
}

func (s seer) Observe(ctx context.Context) ([]activate.Running, error) { return s.see(ctx) }

func running(id string) []activate.Running {
	return []activate.Running{{ID: id, Attempt: 1, StartedAt: time.Unix(1, 0)}}
}

// TestOneBlindModule: a module that cannot see hides neither the others nor its own instances, whose instances are left alone.
func TestOneBlindModule(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	inst := func(service, typ string) state.Instance {
		return state.Instance{InstanceSpec: state.InstanceSpec{Key: "n1/" + service, Service: service, Node: "n1", Spec: state.Spec{Type: typ}}, Phase: state.Active}
	}
	s := &state.State{}
	for _, r := range []state.Instance{inst("a", "seen"), inst("b", "blind"), inst("c", "blind")} {
		s.Instances = s.Instances.Set(r.Key, r)
	}
	a := New(Config{Node: "n1", Log: slog.New(slog.DiscardHandler)})
	a.modules = modules{
		{typ: "blind", Module: seer{see: func(context.Context) ([]activate.Running, error) {
			if broken.Load() {
				return nil, errors.New("broken")
			}
			return running("n1/b"), nil
		}}},
		{typ: "seen", Module: seer{see: func(context.Context) ([]activate.Running, error) { return running("n1/a"), nil }}},
	}
	for range 2 {
		a.observe(t.Context(), s)
		own := a.own.forNext(s, false)
		if !own.Processes["n1/a"].Running || !own.Processes["n1/b"].Running || own.Processes["n1/c"].Running {
			t.Errorf("broken %v: %+v", broken.Load(), own.Processes)
		}
		if own.Busy["n1/a"] || own.Busy["n1/b"] != broken.Load() || own.Busy["n1/c"] != broken.Load() {
			t.Errorf("broken %v: busy are %v", broken.Load(), own.Busy)
		}
		broken.Store(true)
		for _, m := range a.modules {
			m.changed()
		}
	}
}

// TestPollingDoesNotHoldUp: a server that does not answer holds up nobody, and what was seen before a change does not count.
func TestPollingDoesNotHoldUp(t *testing.T) {
	t.Parallel()
	asked, answer := make(chan struct{}, 10), make(chan []activate.Running)
	told := make(chan struct{}, 10)
	m := &module{typ: "x", polled: true, Module: seer{see: func(ctx context.Context) ([]activate.Running, error) {
		asked <- struct{}{}
		select {
		case r := <-answer:
			return r, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}}}
	look := func() ([]activate.Running, error) { return m.observe(t.Context(), func() { told <- struct{}{} }) }
	for range 2 {
		if _, err := look(); !errors.Is(err, errPolling) {
			t.Fatalf("while it does not answer: %v", err)
		}
	}
	answer <- running("a")
	<-told
	if r, err := look(); err != nil || len(r) != 1 || r[0].ID != "a" || len(asked) != 1 {
		t.Errorf("%v, %v, asked %d times", r, err, len(asked))
	}
	m.changed()
	if _, err := look(); !errors.Is(err, errPolling) || len(asked) != 2 {
		t.Errorf("after a change: %v, asked %d times", err, len(asked))
	}
	m.changed() // during the look
	answer <- running("b")
	<-told
	go func() { answer <- running("c") }()
	if r, err := look(); err != nil || len(r) != 1 || r[0].ID != "c" {
		t.Errorf("%v, %v", r, err)
	}
	<-told
}

// TestForgottenInstance: of an instance that State knows nothing of, the marks say what is to be stopped.
func TestForgottenInstance(t *testing.T) {
	t.Parallel()
	sql := sqlite.New(t.TempDir())
	m := &module{typ: sqlite.Type, Module: sql}
	in := activate.Instance{ID: "n1/staff", Attempt: 1, Service: "staff", Container: sqlite.Type, Type: sqlite.Type, StateDir: t.TempDir()}
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if other := m.forgotten("n1/other"); other.StateDir != "" || other.ID != "n1/other" {
		t.Errorf("%+v", other)
	}
	if err := m.Stop(t.Context(), m.forgotten(in.ID)); err != nil {
		t.Fatal(err)
	}
	if all, err := m.Observe(t.Context()); err != nil || len(all) > 0 {
		t.Errorf("%+v, %v", all, err)
	}
	if err := sql.Deletable(in); err != nil {
		t.Error(err)
	}
}
