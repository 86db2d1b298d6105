package keeper

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/activate/net/floating"
	"github.com/isonomia-mesh/isonomia/activate/net/gateway"
	"github.com/isonomia-mesh/isonomia/activate/net/hosts"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// maxInstances is how many starts are kept, the exited ones that nobody has forgotten included.
const maxInstances = 16384

// keeper is the table of starts.
type keeper struct {
	home     *home
	groups   *confine.Tree
	views    bool // the keeper can give starts their own mount namespaces
	hosts    *hosts.Files
	children *children
	lease    *leaseClock
	log      *slog.Logger
	minders  sync.WaitGroup // of the starts that are not Exited

	gateways  containerGateways
	addresses *address.Table
	proxy     *proxySupervisor
	floating  *floating.Set
	meter     usageMeter
	budget    memoryBudget
	kills     oomKillLog
	network   networkHooks
	launcher  containerLauncher
	ranges    oci.Ranges

	mu        sync.Mutex // guards what follows; never held while waiting
	closing   bool
	instances map[string]*instance
	starting  map[string]chan struct{} // ids being launched; closed when done
	armed     map[string]Spec          // by id; those being launched too
	logs      map[string]*sharedLog    // by path
	allowance logs.Allowance           // of each of them
	watchers  map[*watcher]struct{}
}

type sharedLog struct {
	*logFile
	users int
}

func newKeeper(h *home, c *children, g *confine.Tree, l *leaseClock, log *slog.Logger) *keeper {
	k := &keeper{
		home: h, children: c, groups: g, views: confine.CanView(), hosts: hosts.New(h.dir), lease: l, log: log,
		instances: map[string]*instance{}, starting: map[string]chan struct{}{}, armed: map[string]Spec{},
		logs: map[string]*sharedLog{}, watchers: map[*watcher]struct{}{},
	}
	k.addresses = address.New(behind{k})
	k.addresses.Count(g.Root)
	k.proxy, k.floating = newProxy(h.dir, c, log, k.openProxyDialSocket), floating.NewSet(log)
	k.openNetworkHooks()
	k.gateways.Set = gateway.NewSet(k.network.hooks, k.writeContainerLog)
	k.network.setNames = k.gateways.SetNames
	k.loadLogLimits()
	return k
}

// start launches spec, or returns the status of the existing start with its id. So the agent can retry after a lost reply.
func (k *keeper) start(spec Spec) (Status, error) {
	in, log, err := k.reserve(spec)
	if err != nil {
		return Status{}, err
	}
	if in == nil {
		in, err = k.launch(spec, log)
		k.settle(spec.ID, in, log)
	}
	if err != nil {
		return Status{}, err
	}
	return in.status(), nil
}

// reserve returns the existing instance with the id of spec. If there is none it reserves the id and returns a log; the
// caller then launches the process and calls settle.
func (k *keeper) reserve(spec Spec) (*instance, *logFile, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.launched(spec.ID)
	switch in, ok := k.instances[spec.ID]; {
	case ok:
		return in, nil, nil
	case k.closing:
		return nil, nil, ErrClosing
	case len(k.instances)+len(k.starting)+len(k.armed) >= maxInstances && k.armed[spec.ID].ID == "":
		return nil, nil, fmt.Errorf("%w: the keeper process on this node has reached its limit of %d instances, including exited ones", ErrFull, maxInstances)
	}
	if !k.lease.allows(spec) {
		return nil, nil, ErrNoLease
	}
	k.starting[spec.ID] = make(chan struct{})
	k.wake(spec.ID)
	return nil, k.useLog(spec), nil
}

// launched waits until id is not being launched. Called with mu held, which it releases while it waits.
func (k *keeper) launched(id string) {
	for k.starting[id] != nil {
		other := k.starting[id]
		k.mu.Unlock()
		<-other
		k.mu.Lock()
	}
}

// settle ends a reservation: with an instance, or without one if it could not be launched.
func (k *keeper) settle(id string, in *instance, log *logFile) {
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.starting[id])
	delete(k.starting, id)
	delete(k.armed, id)
	defer k.wake(id)
	if in == nil {
		k.dropLog(log)
		return
	}
	k.instances[id] = in
	k.budget.hasUnranked.Store(true)
	if k.closing {
		in.stop(0)
	}
	if !in.spec.Leased {
		return
	}
	if err := k.lease.recheck(); err != nil {
		k.log.Error("cannot set the timer that stops exclusive services when the node's lease expires", "error", err)
	}
}

// useLog returns the log of a start, shared with the other starts that write to it. Called with mu held.
func (k *keeper) useLog(spec Spec) *logFile {
	path := logs.Path(spec.LogDir, spec.LogName)
	l, ok := k.logs[path]
	if !ok {
		l = &sharedLog{logFile: newLogFile(path)}
		l.allow(k.allowance)
		l.onSettled = func() {
			k.mu.Lock()
			defer k.mu.Unlock()
			k.closeUnusedLog(l)
		}
		k.logs[path] = l
	}
	l.users++
	l.isSent.Store(spec.Launch.Logging.Driver.Sends())
	return l.logFile
}

// dropLog releases a log. Called with mu held.
func (k *keeper) dropLog(log *logFile) {
	if l := k.logs[log.path]; l != nil && l.logFile == log {
		l.users--
		k.closeUnusedLog(l)
	}
}

// closeUnusedLog closes a log that no start uses, unless it has records in memory. Called with mu held.
func (k *keeper) closeUnusedLog(l *sharedLog) {
	if l.users == 0 && k.logs[l.path] == l && !l.holdsRecords() {
		delete(k.logs, l.path)
		go l.close()
	}
}

// find returns the start id, once it is launched.
func (k *keeper) find(id string) (*instance, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.launched(id)
	in, ok := k.instances[id]
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrUnknownID, id)
	}
	return in, nil
}

// list returns the status of the starts whose ids begin with prefix, in the order of their ids.
func (k *keeper) list(prefix string) []Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	var list []Status
	for _, known := range slices.Sorted(slices.Values(k.known())) {
		if strings.HasPrefix(known, prefix) {
			list = append(list, k.status(known))
		}
	}
	return list
}

// known returns the ids of all starts, including those being launched, because a stop must find them. Called with mu held.
func (k *keeper) known() []string {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(k.instances)), maps.Keys(k.starting))
	for id := range k.armed {
		if k.starting[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// status returns the current status of id. Called with mu held.
func (k *keeper) status(id string) Status {
	if in, ok := k.instances[id]; ok {
		return in.status()
	}
	spec, armed := k.armed[id]
	switch {
	case k.starting[id] != nil:
		return Status{ID: id, State: Running, Woken: armed, Ports: spec.Ports}
	case armed:
		return Status{ID: id, State: Armed, Woken: true, Ports: spec.Ports}
	}
	return Status{ID: id, State: Forgotten}
}

// forget drops an exited start.
func (k *keeper) forget(id string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	in, ok := k.instances[id]
	if !ok {
		if _, armed := k.armed[id]; armed && k.starting[id] == nil {
			delete(k.armed, id)
			k.wake(id)
		}
		return nil
	}
	if in.status().State != Exited {
		return fmt.Errorf("%w: %q", ErrRunning, id)
	}
	delete(k.instances, id)
	k.wake(id)
	return nil
}

// owner returns the id of the start that pid belongs to.
func (k *keeper) owner(pid int) (string, error) {
	for _, s := range k.list("") {
		if s.State == Exited || s.PID == 0 {
			continue
		}
		if in, err := k.find(s.ID); err == nil && in.family.has(pid) {
			return s.ID, nil
		}
	}
	return "", fmt.Errorf("%w: pid %d", ErrUnknownID, pid)
}

// stopAll refuses new starts and stops the running ones. grace returns the grace time of each.
// It returns when all have ended, or killPatience after the longest grace time.
func (k *keeper) stopAll(grace func(Spec) time.Duration) {
	patience := killPatience
	k.mu.Lock()
	k.closing = true
	clear(k.armed)
	for _, in := range k.instances {
		patience = max(patience, grace(in.spec)+killPatience)
		in.stop(grace(in.spec))
	}
	launching := slices.Collect(maps.Values(k.starting))
	k.mu.Unlock()
	for _, l := range launching {
		<-l // start itself stops them
	}
	done := make(chan struct{})
	go func() { k.minders.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(patience):
		k.log.Error("the keeper process is exiting, but some processes of services are still running", "after", patience)
	}
}

// watcher is one subscription to changes.
type watcher struct {
	id   string        // "": all
	wake chan struct{} // holds one
	// dirty is guarded by the keeper's mu: what has changed since the watcher looked. It holds ids, not states, so
	// that a slow watcher costs no more than the table.
	dirty map[string]struct{}
}

func (k *keeper) watch(id string) *watcher {
	w := &watcher{id: id, wake: make(chan struct{}, 1), dirty: map[string]struct{}{}}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.watchers[w] = struct{}{}
	for _, known := range k.known() {
		w.mark(known)
	}
	if id != "" {
		w.mark(id)
	}
	return w
}

func (k *keeper) unwatch(w *watcher) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.watchers, w)
}

func (w *watcher) mark(id string) {
	if w.id != "" && w.id != id {
		return
	}
	w.dirty[id] = struct{}{}
	wait.Wake(w.wake)
}

// changed wakes the watchers of id.
func (k *keeper) changed(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.wake(id)
}

// wake is like changed, for callers that hold mu.
func (k *keeper) wake(id string) {
	for w := range k.watchers {
		w.mark(id)
	}
}

// news returns the present status of everything that has changed since the last call.
func (k *keeper) news(w *watcher) []Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	list := make([]Status, 0, len(w.dirty))
	for _, id := range slices.Sorted(maps.Keys(w.dirty)) {
		list = append(list, k.status(id))
	}
	clear(w.dirty)
	return list
}

// releaseLog gives back the log of a start that has ended.
func (k *keeper) releaseLog(in *instance) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dropLog(in.out.log)
}
