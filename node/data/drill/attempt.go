package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

// errIncompleteBackup is wrapped by the errors for a backup that lacks a package, key or secret that the service needs.
var errIncompleteBackup = errors.New("the backup is incomplete")

type drillRun struct {
	*Service
	queuedDrill
	began time.Time

	reader       *backup.Reader
	backup       string            // id of the backup being tested
	contents     backup.Backup     // its table of contents
	backupState  *state.State      // the cluster State stored in the backup
	openDuration time.Duration     // time taken to open the remote and read the backup's State
	scope        drills.DrillScope // the services that the drill would run on a node with unlimited resources
	members      map[string]Member
	memory       map[string]int64 // bytes of memory that each service uses in production

	outcome  drills.DrillOutcome
	report   Report // the node's report on which outcome is based
	ranOn    string // name of the node that ran the drill
	onlyRead bool   // the files were only read, not restored; see Order.AsStream
	notes    []string
}

func (a *drillRun) recordDrillStart(ctx context.Context) error {
	return a.updateDrillRecord(ctx, a.subject.CustodyKey(), func(record *state.Drills) { record.Begun = a.begun })
}

func (a *drillRun) run(ctx context.Context) {
	err := a.openRemote(ctx)
	if err == nil {
		defer a.reader.Close()
		err = a.chooseBackup(ctx)
	}
	if err == nil {
		err = a.tryDrillOnNodes(ctx)
	}
	if err == nil {
		a.failIfNewestDataIsBad()
		return
	}
	a.outcome.Verdict = state.DrillUntried
	a.outcome.Reason = err.Error()
	if isBackupDamage(err) || errors.Is(err, errIncompleteBackup) {
		a.outcome.Verdict = state.DrillFailed
	}
	// Reading a whole remote is expensive, so request that check only if the remote is not already known to be damaged.
	if isBackupDamage(err) && a.cfg.Replica.State().Remotes.At(a.begun.Remote).Damage.Cause == "" {
		if a.propose(ctx, state.RequestTask{Name: a.begun.Remote, Task: state.TaskReadData}) == nil {
			a.addNote("remote %s is being checked, and repaired as far as the cluster still has the data", a.begun.Remote)
		}
	}
}

func isBackupDamage(err error) bool {
	return errors.Is(err, repository.ErrDamaged) || errors.Is(err, remote.ErrNotFound)
}

func (a *drillRun) addNote(format string, args ...any) {
	a.notes = append(a.notes, fmt.Sprintf(format, args...))
}

func (a *drillRun) openRemote(ctx context.Context) error {
	s := a.cfg.Replica.State()
	subject, deployed := drills.DrillSubject(s, a.subject.System, a.subject.Service)
	switch {
	case a.begun.Attempts > maxInterruptedDrillAttempts:
		return fmt.Errorf("the restore drill was interrupted %d times", maxInterruptedDrillAttempts)
	case !deployed || subject.CustodyKey() != a.subject.CustodyKey() || !s.Remotes.Has(a.begun.Remote):
		return errors.New("the service or the backup remote no longer exists")
	case !snapshots.Verifiable(subject.Spec.Type):
		return fmt.Errorf("a service of type %s cannot be isolated from production for a restore drill", subject.Spec.Type)
	}
	a.subject = subject
	a.sendProgress(api.DrillEvent{Step: "reading remote " + a.begun.Remote})
	managers, err := a.cfg.ManagersKeys(s.Cluster)
	if err == nil {
		a.reader, err = backup.Open(ctx, s.Remotes.At(a.begun.Remote).RemoteConfig, managers)
	}
	return err
}

// chooseBackup finds a backup that contains the service, and loads the services to restore from it.
func (a *drillRun) chooseBackup(ctx context.Context) error {
	s, component := a.cfg.Replica.State(), a.subject.CustodyKey()
	refs, err := a.reader.Backups(ctx)
	if err != nil && !errors.Is(err, repository.ErrEmpty) {
		return err
	}
	if last := s.Remotes.At(a.begun.Remote); last.Writable() && last.Last.ID != "" && !slices.ContainsFunc(refs, func(r repository.BackupRef) bool { return r.ID == last.Last.ID }) {
		return fmt.Errorf("%w: the newest backup, %s, is missing", repository.ErrDamaged, last.Last.ID)
	}
	if a.begun.Random {
		rand.Shuffle(len(refs), func(i, j int) { refs[i], refs[j] = refs[j], refs[i] })
	} else {
		refs = refs[:min(len(refs), 1)]
	}
	for _, ref := range refs {
		a.backup = ref.ID
		b, err := a.reader.Backup(ctx, ref)
		if err != nil {
			return err
		}
		if b.Cluster != s.Cluster.ID && s.Remotes.At(a.begun.Remote).ReadOnly == state.ReadOnlyChosen {
			return errors.New("the remote contains the backups of another cluster")
		}
		if len(b.SnapshotsOf(component))+len(b.SnapshotsOf(a.subject.Carrier)) == 0 {
			continue
		}
		a.begun.Backup = ref.ID
		if err = a.recordDrillStart(ctx); err == nil {
			a.backupState, err = a.reader.State(ctx, b)
		}
		if err != nil {
			return err
		}
		if r, deployed := drills.DrillSubject(a.backupState, a.subject.System, a.subject.Service); deployed && r.CustodyKey() == component {
			a.contents = b
			return a.collectApplicationServices(r)
		}
	}
	a.backup = ""
	return fmt.Errorf("the remote has no backup of %s yet; isonomia backup run makes one", a.subject.Service)
}
