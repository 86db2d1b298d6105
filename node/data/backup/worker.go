package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

const (
	maxCopiesPerLogEntry = 1000
	maxWorkerSleep       = time.Minute // wake up regularly, because timers miss a suspended machine and changes of the clock
)

// remoteWorker runs the backups, prunes and checks on one backup remote, for as long as the remote's settings stay the same.
type remoteWorker struct {
	*Manager
	remote  state.Remote
	cluster state.Cluster
	claim   uint64
	life    context.Context // cancelled when the worker stops
	meter   remote.Meter    // counts the traffic to the remote since the last task was recorded
	owned   atomic.Int64    // when the remote last confirmed this cluster as its writer, in Unix seconds

	uploading  sync.RWMutex // read-locked by uploads; write-locked while a full remote is pruned
	backingUp  sync.Mutex   // held by a backup; evictions wait, because a backup knows only the packs that existed at its start
	lastBackup lastBackup   // guarded by backingUp

	upkeep *semaphore.Weighted // held by a prune or a check

	opening sync.Mutex // guards reader
	reader  *Reader
	cache   cachingStore

	recording sync.Mutex // held from reading the remote's entry in State until it is updated

	listing  sync.Mutex                        // guards contents
	contents map[string]snapshots.StoredBackup // cached tables of contents, by backup id

	broken atomic.Pointer[[]repository.BackupRef] // the backups that the last check found broken
}

// taskOutcome is what a task on a remote has achieved. A failed task may still have achieved something.
type taskOutcome struct {
	summary string
	backup  state.BackupRecord
	copies  map[string]state.OffsiteCopy // changed entries of State.Offsite, which records each service's newest snapshot on the remote
	damage  *state.RemoteFailure         // nil if the task did not look for damage
	next    state.RemoteTask             // a follow-up task to request; empty for none
}

func (w *remoteWorker) run(ctx context.Context) (err error) {
	if w.remote.Writable() && w.remote.KeyHolders != snapshots.KeyHolders(w.cluster) {
		if err := w.rotateBackupKey(ctx); !errors.Is(err, errCredentialsLost) { // lost credentials are reported by the first task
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
	g.Go(func() error { return w.runDueTasks(both, state.TaskBackup) })
	g.Go(func() error { // prunes and checks may take hours, so they run apart from backups
		return w.runDueTasks(both, state.TaskPruneDamaged, state.TaskPrune, state.TaskReadData, state.TaskCheck)
	})
	err = g.Wait()
	w.workers.Delete(w.remote.Name)
	w.close()
	if errors.Is(err, errRemoteTakenOver) {
		cfg := w.remote.RemoteConfig
		cfg.ReadOnly, cfg.Since = state.ReadOnlyTakenOver, time.Now().UTC()
		w.emitEvent(api.EventBackupFailed, "%v; this cluster now treats the remote as read-only", err)
		_, err = w.propose(ctx, state.SetRemote{Config: cfg, Revision: w.remote.Revision})
	}
	return err
}

// isOutdated reports whether the remote's settings, or the set of managers that know its keys, have changed since the worker started.
func (w *remoteWorker) isOutdated(s *state.State) bool {
	return s.Remotes.At(w.remote.Name).Revision != w.remote.Revision || keyring.Exposed(s.Cluster) ||
		snapshots.KeyHolders(s.Cluster) != snapshots.KeyHolders(w.cluster)
}

func (w *remoteWorker) rotateBackupKey(ctx context.Context) error {
	managers, err := w.cfg.Keys.ManagersKeys(w.cluster)
	if err != nil {
		return err
	}
	cfg := w.remote.RemoteConfig
	creds, err := decryptCredentials(cfg, managers)
	if err != nil {
		return err
	}
	creds.Ring, cfg.KeyHolders = creds.Ring.Rotated(), snapshots.KeyHolders(w.cluster)
	if cfg.Secret, err = creds.encrypt(cfg.Name, w.managersKeyring()); err != nil {
		return err
	}
	w.emitEvent(api.EventBackup, "future backups are encrypted with a new key")
	_, err = w.propose(ctx, state.SetRemote{Config: cfg, Revision: w.remote.Revision})
	return err
}

func (w *remoteWorker) runDueTasks(ctx context.Context, tasks ...state.RemoteTask) error {
	changed, stop := w.cfg.Replica.Watch()
	defer stop()
	for ctx.Err() == nil {
		s, now := w.cfg.Replica.State(), time.Now()
		next, pause := tasks[0], maxWorkerSleep
		for _, task := range tasks {
			if d, ok := snapshots.TaskWait(s, s.Remotes.At(w.remote.Name), task, now); ok && d < pause {
				next, pause = task, d
			}
		}
		if pause > 0 {
			wait.Rest(ctx, now)
			wait.For(ctx, pause, changed)
		} else if err := w.runAndRecordTask(ctx, s, next, api.PruneRequest{Damaged: next == state.TaskPruneDamaged}); err != nil {
			return err
		}
	}
	return nil
}

// runAndRecordTask runs a task and records its outcome in the Raft log. If it returns an error, the worker stops.
func (w *remoteWorker) runAndRecordTask(ctx context.Context, s *state.State, task state.RemoteTask, prune api.PruneRequest) (err error) {
	var unsaved []snapshots.BackupGap
	if task == state.TaskBackup {
		s, unsaved, err = w.saveUndeployedData(ctx, s)
	} else if err = w.upkeep.Acquire(ctx, 1); err == nil {
		defer w.upkeep.Release(1)
	}
	if err != nil {
		return err
	}
	if w.isOutdated(s) {
		return errClaimEnded // the cluster State must not be uploaded with the old encryption key
	}
	out, err := w.runTask(ctx, s, task, prune, unsaved)
	if err != nil && !errors.Is(err, errBackupIncomplete) { // a stale cached listing of the remote may have caused the error
		w.cache.invalidate()
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errRemoteTakenOver) || errors.Is(err, errClaimEnded):
		return err
	case failureCauseOf(err) == state.CauseMissing && w.remote.Writable(): // put the command in the message instead of a hint: running it blindly would fill an unmounted mount point
		err = fmt.Errorf("%w (if you want to write to this remote anyway: %s)", err, health.TakeOverHint(w.remote.Name))
	}
	now := time.Now().UTC()
	record := state.TaskRecord{Index: s.Index, At: now, Summary: out.summary, Failure: toRemoteFailure(err, now)}
	if prune.Plan != nil { // a prune with a confirmed plan was not requested through the Raft log, so it must not mark a request as done
		record.Index = w.cfg.Replica.State().Remotes.At(w.remote.Name).Tasks[task].Index
	}
	return w.recordTask(ctx, task, record, out)
}

func (w *remoteWorker) runTask(ctx context.Context, s *state.State, task state.RemoteTask, prune api.PruneRequest, unsaved []snapshots.BackupGap) (taskOutcome, error) {
	r, err := w.openReader(ctx)
	if err == nil && w.remote.Writable() {
		ctx = withListingCache(ctx, r)
		err = w.prepareTask(ctx, r, task)
	}
	var out taskOutcome
	switch {
	case err != nil:
		return out, err
	case task == state.TaskBackup:
		out, err = w.backUp(ctx, r, s, unsaved)
	case task.Writes():
		out, err = w.prune(ctx, r, prune)
	default:
		out, err = w.checkForDamage(ctx, r, task == state.TaskReadData)
	}
	if err == nil || out.backup.ID != "" {
		err = cmp.Or(w.forgetLostProofs(ctx, r), err)
	}
	return out, err
}

// forgetLostProofs deletes the record of each passed drill whose backup is gone or broken. It runs before a task's outcome is recorded, because a new
// backup ends all other doubts about the remote.
func (w *remoteWorker) forgetLostProofs(ctx context.Context, r *Reader) error {
	s := w.cfg.Replica.State() // before the listing, which therefore has the backups of all these drills
	if len(s.DrilledBackups(w.remote.Name)) == 0 {
		return nil
	}
	refs, err := r.Backups(ctx)
	if err != nil {
		return err
	}
	for _, cmd := range drills.ForgetLostProofs(s, w.remote.Name, func(id string) bool {
		ref := repository.BackupRef{ID: id}
		return containsBackup(refs, ref) && !containsBackup(w.brokenBackups(), ref)
	}) {
		_, err := w.propose(ctx, cmd)
		if refused, ok := errors.AsType[*state.ResultError](err); ok && refused.Result.Code == state.ErrStale { // a drill has begun or ended meanwhile
			return w.forgetLostProofs(ctx, r)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// prepareTask checks that this cluster is the remote's writer. For a prune or a check, it also fetches one fresh listing for all steps.
func (w *remoteWorker) prepareTask(ctx context.Context, r *Reader, task state.RemoteTask) error {
	if task == state.TaskBackup {
		return w.checkClusterIsWriterCached(ctx, r)
	}
	if err := w.checkClusterIsWriter(ctx, r); err != nil {
		return err
	}
	_, err := w.cache.listAll(ctx)
	return err
}

func (w *remoteWorker) openReader(ctx context.Context) (*Reader, error) {
	w.opening.Lock()
	defer w.opening.Unlock()
	if w.reader != nil {
		return w.reader, nil
	}
	managers, err := w.cfg.Keys.ManagersKeys(w.cluster)
	if err != nil {
		return nil, err
	}
	line := &uploadPacer{roundTrips: w.cfg.RoundTrips}
	r, err := dialRemote(ctx, w.remote.RemoteConfig, managers, remote.Options{Throttle: line.wait, Meter: &w.meter})
	if err != nil {
		return nil, err
	}
	options := repositoryOptions(w.remote.RemoteConfig)
	options.Deposits, options.Forget, options.Now = w.offloadedSnapshotsToKeep, w.cache.invalidate, w.now
	options.Depositor = w.cluster.ID
	w.cache.Store = &fencedStore{Store: r.store, fence: func(ctx context.Context) error { return w.confirmWriteAccess(ctx, r) }}
	if r.repo, err = repository.Open(ctx, &w.cache, r.creds.Ring, options); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	w.reader = r
	return r, nil
}

func (w *remoteWorker) close() {
	w.opening.Lock()
	defer w.opening.Unlock()
	if w.reader != nil {
		_ = w.reader.Close() // nothing is buffered, so the error does not matter
	}
}

// withListingCache returns a context in which the remote's listing is cached. A directory is not cached, because listing it costs nothing.
func withListingCache(ctx context.Context, r *Reader) context.Context {
	if r.url.Scheme == remote.Directory {
		return ctx
	}
	return withRemoteCaching(ctx)
}

func (w *remoteWorker) recordTask(ctx context.Context, task state.RemoteTask, record state.TaskRecord, out taskOutcome) error {
	w.recording.Lock()
	defer w.recording.Unlock()
	name := w.remote.Name
	before := w.cfg.Replica.State().Remotes.At(name)
	c, err := w.recordOffsiteCopies(ctx, state.RecordTask{Name: name, Claim: w.claim}, out.copies)
	if err != nil {
		return err
	}
	c.Task, c.Record, c.Backup, c.Damage = task, record, out.backup, before.Damage
	if out.damage != nil {
		c.Damage = *out.damage
	}
	c.Traffic = state.Traffic{Month: record.At.Format("2006-01"), Requests: w.meter.Requests.Swap(0), Sent: w.meter.Sent.Swap(0), Received: w.meter.Received.Swap(0)}
	cmds := []state.Command{c}
	if out.next != "" {
		cmds = append(cmds, state.RequestTask{Name: name, Task: out.next})
	}
	if _, err := w.propose(ctx, cmds...); err != nil {
		return err
	}
	w.emitIfFailureChanged(before.Tasks[task].Failure, record.Failure, "the "+string(task)+" failed", "the "+string(task)+" works again")
	w.emitIfFailureChanged(before.Damage, c.Damage, "the stored backups are damaged", "the stored backups are intact again")
	return nil
}

// recordOffsiteCopies commits the offsite copies in batches that fit a Raft log entry. It returns c with the last batch, for the caller to commit.
func (m *Manager) recordOffsiteCopies(ctx context.Context, c state.RecordTask, copies map[string]state.OffsiteCopy) (state.RecordTask, error) {
	for components := range slices.Chunk(state.SortedKeys(copies), maxCopiesPerLogEntry) {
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

// emitIfFailureChanged emits an event only when a failure starts, ends or changes its cause, because a backup may run every minute.
func (w *remoteWorker) emitIfFailureChanged(before, now state.RemoteFailure, bad, good string) {
	switch now.Cause {
	case before.Cause:
	case "":
		w.emitEvent(api.EventBackup, "%s", good)
	default:
		w.emitEvent(api.EventBackupFailed, "%s: %s", bad, now.Message)
	}
}

func (w *remoteWorker) emitEvent(kind, format string, args ...any) {
	w.cfg.Emit(api.Event{Kind: kind, Message: "remote " + w.remote.Name + ": " + fmt.Sprintf(format, args...)})
}
