package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/keyring"
)

const (
	copiesPerEntry = 1000
	longestSleep   = time.Minute // timers stand still while the machine does, and do not notice that the clock was set
)

// worker does the tasks on one revision of a remote.
type worker struct {
	*Manager
	remote  state.Remote
	cluster state.Cluster
	claim   uint64
	life    context.Context // ends with the worker
	meter   remote.Meter    // since the last record
	owned   atomic.Int64    // when the remote last showed this cluster as its writer, in Unix seconds

	uploading sync.RWMutex // shared by uploads; a prune of a full remote excludes them
	backingUp sync.Mutex   // an eviction waits for it: a backup knows only the packs of when it began
	made      made         // guarded by backingUp

	upkeep *semaphore.Weighted // held by a prune or a check

	opening  sync.Mutex // guards reader
	reader   *Reader
	recalled recallingStore

	recording sync.Mutex // held from reading the remote's row until it is replaced

	listing  sync.Mutex                   // guards contents
	contents map[string]plan.StoredBackup // by id

	broken atomic.Pointer[[]repository.BackupRef] // by the last check
}

// outcome is what a task has achieved, which may be something although it has failed.
type outcome struct {
	summary string
	backup  state.BackupRecord
	copies  map[string]state.OffsiteCopy // that change
	damage  *state.RemoteFailure         // nil: it has not looked
	next    state.RemoteTask             // to request; "" = none
}

func (w *worker) run(ctx context.Context) (err error) {
	if w.remote.Writable() && w.remote.KeyHolders != plan.KeyHolders(w.cluster) {
		if err := w.rotateKey(ctx); !errors.Is(err, errSealed) { // which the first task reports
			return err
		}
	}
	if w.claim, err = w.propose(ctx, state.ClaimRemote{Name: w.remote.Name, Revision: w.remote.Revision}); err != nil {
		return err
	}
	g, both := errgroup.WithContext(ctx)
	w.life = both
	w.upkeep = semaphore.NewWeighted(1)
	w.workers.Store(w.remote.Name, w)
	g.Go(func() error { return w.loop(both, state.TaskBackup) })
	g.Go(func() error { // these may take hours
		return w.loop(both, state.TaskPruneDamaged, state.TaskPrune, state.TaskReadData, state.TaskCheck)
	})
	err = g.Wait()
	w.workers.Delete(w.remote.Name)
	w.close()
	if errors.Is(err, errTakenOver) {
		cfg := w.remote.RemoteConfig
		cfg.ReadOnly, cfg.Since = state.ReadOnlyTakenOver, time.Now().UTC()
		w.emit(api.EventBackupFailed, "%v; this cluster now treats the remote as read-only", err)
		_, err = w.propose(ctx, state.SetRemote{Config: cfg, Revision: w.remote.Revision})
	}
	return err
}

// superseded reports whether the remote's settings or the holders of its keys have changed.
func (w *worker) superseded(s *state.State) bool {
	return s.Remotes.At(w.remote.Name).Revision != w.remote.Revision || keyring.Exposed(s.Cluster) ||
		plan.KeyHolders(s.Cluster) != plan.KeyHolders(w.cluster)
}

func (w *worker) rotateKey(ctx context.Context) error {
	managers, err := w.cfg.Keys.ManagersKeys(w.cluster)
	if err != nil {
		return err
	}
	cfg := w.remote.RemoteConfig
	creds, err := openCredentials(cfg, managers)
	if err != nil {
		return err
	}
	creds.Ring, cfg.KeyHolders = creds.Ring.Rotated(), plan.KeyHolders(w.cluster)
	if cfg.Secret, err = creds.seal(cfg.Name, w.keyring()); err != nil {
		return err
	}
	w.emit(api.EventBackup, "future backups are encrypted with a new key")
	_, err = w.propose(ctx, state.SetRemote{Config: cfg, Revision: w.remote.Revision})
	return err
}

// loop performs tasks when they are due, one at a time.
func (w *worker) loop(ctx context.Context, tasks ...state.RemoteTask) error {
	changed, stop := w.cfg.Replica.Watch()
	defer stop()
	for ctx.Err() == nil {
		s, now := w.cfg.Replica.State(), time.Now()
		next, pause := tasks[0], longestSleep
		for _, task := range tasks {
			if d, ok := plan.TaskWait(s, s.Remotes.At(w.remote.Name), task, now); ok && d < pause {
				next, pause = task, d
			}
		}
		if pause > 0 {
			wait.Rest(ctx, now)
			wait.For(ctx, pause, changed)
		} else if err := w.attempt(ctx, s, next, api.PruneRequest{Damaged: next == state.TaskPruneDamaged}); err != nil {
			return err
		}
	}
	return nil
}

// attempt performs a task and records its outcome. An error ends the worker.
func (w *worker) attempt(ctx context.Context, s *state.State, task state.RemoteTask, prune api.PruneRequest) error {
	if task != state.TaskBackup {
		if err := w.upkeep.Acquire(ctx, 1); err != nil {
			return err
		}
		defer w.upkeep.Release(1)
	}
	if w.superseded(s) {
		return errClaimEnded // s must not go out under the old key
	}
	out, err := w.perform(ctx, s, task, prune)
	if err != nil && !errors.Is(err, errIncomplete) { // a wrong listing may be the cause
		w.recalled.forget()
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errTakenOver) || errors.Is(err, errClaimEnded):
		return err
	case causeOf(err) == state.CauseMissing && w.remote.Writable(): // no hint to paste: that would fill a bare mount point
		err = fmt.Errorf("%w (if you want to write to this remote anyway: %s)", err, health.TakeOverHint(w.remote.Name))
	}
	now := time.Now().UTC()
	record := state.TaskRecord{Index: s.Index, At: now, Summary: out.summary, Failure: failureOf(err, now)}
	if prune.Plan != nil { // it answers no request of the log
		record.Index = w.cfg.Replica.State().Remotes.At(w.remote.Name).Tasks[task].Index
	}
	return w.record(ctx, task, record, out)
}

func (w *worker) perform(ctx context.Context, s *state.State, task state.RemoteTask, prune api.PruneRequest) (outcome, error) {
	r, err := w.open(ctx)
	if err == nil && w.remote.Writable() {
		ctx = thrifty(ctx, r)
		err = w.prepare(ctx, r, task)
	}
	switch {
	case err != nil:
		return outcome{}, err
	case task == state.TaskBackup:
		return w.backUp(ctx, r, s)
	case task.Writes():
		return w.prune(ctx, r, prune)
	}
	return w.check(ctx, r, task == state.TaskReadData)
}

// prepare gives a prune or a check one new listing for all its steps.
func (w *worker) prepare(ctx context.Context, r *Reader, task state.RemoteTask) error {
	if task == state.TaskBackup {
		return w.presumeOwner(ctx, r)
	}
	if err := w.assertOwner(ctx, r); err != nil {
		return err
	}
	_, err := w.recalled.listAll(ctx)
	return err
}

func (w *worker) open(ctx context.Context) (*Reader, error) {
	w.opening.Lock()
	defer w.opening.Unlock()
	if w.reader != nil {
		return w.reader, nil
	}
	managers, err := w.cfg.Keys.ManagersKeys(w.cluster)
	if err != nil {
		return nil, err
	}
	line := &uplink{roundTrips: w.cfg.RoundTrips}
	r, err := dial(ctx, w.remote.RemoteConfig, managers, remote.Options{Throttle: line.wait, Meter: &w.meter})
	if err != nil {
		return nil, err
	}
	options := repositoryOptions(w.remote.RemoteConfig)
	options.Deposits, options.Forget, options.Now = w.deposits, w.recalled.forget, w.now
	options.Depositor = w.cluster.ID
	w.recalled.Store = &fencedStore{Store: r.store, fence: func(ctx context.Context) error { return w.fence(ctx, r) }}
	if r.repo, err = repository.Open(ctx, &w.recalled, r.creds.Ring, options); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	w.reader = r
	return r, nil
}

func (w *worker) close() {
	w.opening.Lock()
	defer w.opening.Unlock()
	if w.reader != nil {
		_ = w.reader.Close() // nothing is buffered
	}
}

// thrifty returns a context in which the remote is not listed again and again. To list a directory costs nothing.
func thrifty(ctx context.Context, r *Reader) context.Context {
	if r.url.Scheme == remote.Directory {
		return ctx
	}
	return recalling(ctx)
}

func (w *worker) record(ctx context.Context, task state.RemoteTask, record state.TaskRecord, out outcome) error {
	w.recording.Lock()
	defer w.recording.Unlock()
	name := w.remote.Name
	before := w.cfg.Replica.State().Remotes.At(name)
	c, err := w.recordCopies(ctx, state.RecordTask{Name: name, Claim: w.claim}, out.copies)
	if err != nil {
		return err
	}
	c.Task, c.Record, c.Backup, c.Damage = task, record, out.backup, before.Damage
	if out.damage != nil {
		c.Damage = *out.damage
	}
	if w.cfg.Replica.State().Version >= state.EvictionVersion {
		c.Traffic = state.Traffic{Month: record.At.Format("2006-01"), Requests: w.meter.Requests.Swap(0), Sent: w.meter.Sent.Swap(0), Received: w.meter.Received.Swap(0)}
	}
	cmds := []state.Command{c}
	if out.next != "" {
		cmds = append(cmds, state.RequestTask{Name: name, Task: out.next})
	}
	if _, err := w.propose(ctx, cmds...); err != nil {
		return err
	}
	w.tellChange(before.Tasks[task].Failure, record.Failure, "the "+string(task)+" failed", "the "+string(task)+" works again")
	w.tellChange(before.Damage, c.Damage, "the stored backups are damaged", "the stored backups are intact again")
	return nil
}

// recordCopies stores the copies that do not fit into one entry, and returns c with the rest.
func (m *Manager) recordCopies(ctx context.Context, c state.RecordTask, copies map[string]state.OffsiteCopy) (state.RecordTask, error) {
	for components := range slices.Chunk(state.SortedKeys(copies), copiesPerEntry) {
		if c.Copies != nil {
			if _, err := m.propose(ctx, c); err != nil {
				return c, err
			}
		}
		c.Copies = map[string]state.OffsiteCopy{}
		for _, component := range components {
			c.Copies[component] = copies[component]
		}
	}
	return c, nil
}

// tellChange emits no event for what goes on as before: there may be a backup every minute.
func (w *worker) tellChange(before, now state.RemoteFailure, bad, good string) {
	switch now.Cause {
	case before.Cause:
	case "":
		w.emit(api.EventBackup, "%s", good)
	default:
		w.emit(api.EventBackupFailed, "%s: %s", bad, now.Message)
	}
}

func (w *worker) emit(kind, format string, args ...any) {
	w.cfg.Emit(api.Event{Kind: kind, Message: "remote " + w.remote.Name + ": " + fmt.Sprintf(format, args...)})
}
