package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

var errKilled = errors.New("the agent was killed")

// machine is what outlives an agent.
type machine struct {
	site          *site
	id, name, dir string
	keeper        *fakeKeeper
	store         *snapshotstore.Store // open without an agent too, for the ledger
	heard         time.Time            // by the leader

	agent  atomic.Pointer[life]        // nil: none runs
	cutOff atomic.Pointer[state.State] // the last State that it got; nil: it is connected
}

// life is one run of a real agent.
type life struct {
	*machine
	*Agent
	ctx      context.Context // ends with its death
	die      context.CancelFunc
	work     sync.WaitGroup
	callers  pipeListener
	endLoops func() // as a shutdown does first
}

func (s *site) newMachine(n state.Node, dir string) *machine {
	m := &machine{site: s, id: n.ID, name: n.Name, dir: dir, keeper: newFakeKeeper(s.boottime)}
	succeeds(s.t, os.MkdirAll(filepath.Join(dir, "stage"), 0o700))
	m.openStore()
	return m
}

func (m *machine) openStore() {
	store, err := snapshotstore.Open(filepath.Join(m.dir, "store"), snapshotstore.Options{Keys: [][32]byte{storeKey}})
	succeeds(m.site.t, err)
	m.store = store
}

// startAgent also switches the machine on.
func (m *machine) startAgent() {
	m.site.note("%s: its agent starts", m.name)
	l := &life{machine: m}
	l.ctx, l.die = context.WithCancel(context.Background())
	log := slog.New(slog.NewTextHandler(l, nil))
	h := host{keeper: steppedKeeper{m.keeper, l}, boottime: m.site.boottime, openModules: l.openModules, sweepOneOffs: func(context.Context, []string) error { return nil }}
	l.Agent = newOn(h, Config{
		Dir: m.dir, Packages: filepath.Join(m.dir, "packages"), Node: m.id, Name: m.name, Log: log,
		Replica: l, Leader: l.leader, AskLease: l.askLease, Peers: rpc.NewClient(l.dial), Probe: l.probe,
		States:       data.New(data.Config{Node: m.id, Objects: m.store, Fetch: l.fetch, Log: log}),
		Emit:         func(e api.Event) { fmt.Fprintln(l, "event", e.Kind, e.Service, e.Message) },
		ReleasePorts: func(state.InstanceSpec) {},
	})
	l.servePeers()
	m.agent.Store(l)
	running, endLoops := context.WithCancel(l.ctx)
	ended := make(chan struct{})
	l.endLoops = func() {
		endLoops()
		<-ended
	}
	l.work.Go(func() {
		defer close(ended)
		if err := l.Run(running); err != nil {
			m.site.t.Error(err)
		}
	})
}

// Write takes a line of the agent's log.
func (l *life) Write(line []byte) (int, error) {
	if l.ctx.Err() == nil {
		l.site.note("      %s: %s", l.name, line[:len(line)-1])
	}
	return len(line), nil
}

// killAgent is SIGKILL. Goroutines can only unwind, so the data directory is put out of their reach meanwhile, and their steps fail.
func (m *machine) killAgent() {
	synctest.Wait()
	l := m.agent.Swap(nil)
	if l == nil {
		return
	}
	m.site.note("%s: its agent dies", m.name)
	succeeds(m.site.t, os.Rename(m.dir, m.dir+".aside"))
	l.die()
	l.work.Wait()
	l.cfg.Peers.Close()
	synctest.Wait()
	_ = m.store.Close() // its directory is away
	succeeds(m.site.t, os.RemoveAll(m.dir))
	succeeds(m.site.t, os.Rename(m.dir+".aside", m.dir))
	m.openStore()
}

// powerOff keeps unsynced writes.
func (m *machine) powerOff() {
	m.killAgent()
	m.site.note("%s: it is off", m.name)
	m.keeper = newFakeKeeper(m.site.boottime)
}

func (m *machine) disconnect() {
	m.site.note("%s: it is cut off", m.name)
	m.cutOff.Store(m.site.state())
}

func (m *machine) reconnect() {
	m.site.note("%s: it is connected", m.name)
	m.cutOff.Store(nil)
	m.site.news.send()
}

func (m *machine) answers() bool { return m.agent.Load() != nil && m.cutOff.Load() == nil }

// request runs an operator's request in the machine's agent, and the site until that has ended.
func (m *machine) request(f func(context.Context, *Agent) error) error {
	l := m.agent.Load()
	result := make(chan error, 1)
	l.work.Go(func() { result <- f(l.ctx, l.Agent) })
	m.site.runUntil("the end of a request", func() bool { return len(result) > 0 })
	return errors.Join(<-result, l.ctx.Err())
}
