package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/transplant"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
	"github.com/isonomia-mesh/isonomia/node/view"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Replica gives access to this node's copy of State, and proposes changes to it.
type Replica interface {
	secrets.Replica
	Read(context.Context) (*state.State, error)
}

// Config holds the dependencies of a Recoverer.
type Config struct {
	Node    string
	Scratch string // a temporary directory that the Recoverer creates and deletes
	Replica Replica
	Store   *snapshotstore.Store
	Vault   *secrets.Vault
	Parse   config.Parser
	Emit    func(api.Event)

	ManagersKeys  func(state.Cluster) ([][]byte, error)
	FetchSnapshot func(context.Context, *state.State, state.Snapshot) error // fetches a snapshot from other nodes
	// CheckHostPath returns warnings about restoring a snapshot into the host path of an instance, or why that is refused.
	CheckHostPath func(context.Context, *state.State, state.InstanceSpec, state.Snapshot, state.FilesChoice) ([]string, error)
	// Bridge continues an earlier WAL chain with the WAL of a later one; see data.Store.Bridge.
	Bridge func(ctx context.Context, s *state.State, earlier, later state.Snapshot) (state.Snapshot, error)
}

// Recoverer restores systems and snapshots from backups into this node's cluster.
type Recoverer struct {
	cfg     Config
	running chan struct{} // capacity 1: full while a recovery runs
	scratch sync.Mutex
}

// New returns a Recoverer.
func New(cfg Config) *Recoverer { return &Recoverer{cfg: cfg, running: make(chan struct{}, 1)} }

type clusterRecovery struct {
	*Recoverer
	req      api.SiteRecoveryRequest
	by       string
	src      *openedBackup
	files    map[string]state.FilesChoice // the user's choices, by host path
	progress func(api.RecoveryEvent)
	out      api.SiteRecovery
}

// Site recovers the systems of a backup into this cluster. Every step is idempotent, so an interrupted recovery can be repeated.
func (r *Recoverer) Site(ctx context.Context, req api.SiteRecoveryRequest, by string, progress func(api.RecoveryEvent)) (api.SiteRecovery, error) {
	if !req.DryRun {
		select {
		case r.running <- struct{}{}:
			defer func() { <-r.running }()
		case <-ctx.Done():
			return api.SiteRecovery{}, ctx.Err()
		}
	}
	t := &clusterRecovery{Recoverer: r, req: req, by: by, progress: progress}
	err := t.run(ctx)
	return t.out, err
}

// managerKeysTimeout is how long a recovery waits for a newly joined manager to receive the cluster's keys.
const managerKeysTimeout = 15 * time.Second

func (t *clusterRecovery) run(ctx context.Context) error {
	s, err := t.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	wait.Retry(ctx, managerKeysTimeout, 100*time.Millisecond, func() bool {
		s = t.cfg.Replica.State()
		err = t.checkCanEncryptSecrets()
		return err == nil
	})
	if err != nil {
		return err
	}
	if t.src, err = openWithRecoveryKey(ctx, t.req.BackupSource, sourceBackupIDs(s)...); err != nil {
		return err
	}
	defer t.src.close()
	if err := t.planAllSystems(ctx, s); err != nil {
		return err
	}
	setup, err := t.clusterSetupCommands(s)
	if err != nil || t.req.DryRun {
		return err
	}
	if t.out.AdoptsKey {
		if err := t.cfg.Vault.AdoptRecovery(ctx, t.src.key); err != nil {
			return err
		}
	}
	if err := t.propose(ctx, setup...); err != nil {
		return err
	}
	defer t.cfg.Store.Hold().Release()
	for i := range t.out.Systems {
		if err := t.recoverSystem(ctx, &t.out.Systems[i]); err != nil {
			return fmt.Errorf("recover system %s: %w", t.out.Systems[i].Name, err)
		}
	}
	return nil
}

func (t *clusterRecovery) managersKeyring() keyring.Keyring {
	return keyring.New(t.cfg.Replica.State, t.cfg.ManagersKeys)
}

func (t *clusterRecovery) checkCanEncryptSecrets() error {
	if _, err := t.managersKeyring().Ready(); err != nil {
		return &api.Error{Code: api.CodeConflict, Message: "this node cannot encrypt secrets: " + err.Error(), Hint: "Try again on the leader; see isonomia members."}
	}
	return nil
}

// sourceBackupID returns the id of the backup from which a system was recovered, or "" if it was not recovered.
func sourceBackupID(s *state.State, system string) string {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	return cmp.Or(in.Source.Transplant, &state.Transplant{}).Backup
}

// sourceBackupIDs returns the backups from which systems were recovered. A repeated recovery reuses them, so that all data is from the same time.
func sourceBackupIDs(s *state.State) (ids []string) {
	for name := range s.Systems.All() {
		ids = append(ids, sourceBackupID(s, name))
	}
	return ids
}

// planAllSystems plans the recovery of each system, against the State that recovering the earlier systems would produce.
func (t *clusterRecovery) planAllSystems(ctx context.Context, s *state.State) (err error) {
	old := t.src.state
	if snapshots.WriterOf(old.Cluster) == snapshots.WriterOf(s.Cluster) {
		return &api.Error{Code: api.CodeConflict, Message: "that is a backup of this cluster, and recover --from is for a new cluster",
			Hint: "To restore a service's data: isonomia restore SERVICE --from-backup " + t.src.backup.ID + ". " + earlierBackupHint}
	}
	t.out = api.SiteRecovery{Backup: backupNameOf(t.src.backup.BackupRef), Cluster: old.Cluster.ID, Warnings: t.src.warnings,
		Systems: []api.RecoveredSystem{}, Remotes: []string{}, Receivers: []string{}}
	if t.out.Nodes, err = transplant.MapNodes(old, s, t.req.Nodes); err != nil {
		return usageError(err)
	}
	if t.files, err = filesChoices(old, t.req); err != nil {
		return err
	}
	names, err := chosenSystems(old, t.req.Systems)
	for _, name := range names {
		sys := api.RecoveredSystem{Name: name, Action: api.RecoveryCreate, Services: []api.RecoveredService{}}
		switch {
		case sourceBackupID(s, name) == t.src.backup.ID || len(t.lateChoices(s, name)) > 0:
			sys.Action, sys.Services = api.RecoveryResume, incompleteServices(s, old, name)
			t.recordPlacementObstacles(s, &sys)
		case s.Systems.Has(name):
			sys.Action, sys.Reason = api.RecoveryRefuse, "this cluster already has a system of that name, which is left unchanged"
		default:
			s, _ = state.Apply(s, s.Index+1, t.planSystem(ctx, s, &sys, t.src.backup.Snapshots))
		}
		reader := view.Reader(old, name)
		for i, service := range sys.Services {
			sys.Services[i].Label, sys.Services[i].Notes = reader.Labels.Services[service.Name], reader.PrepareAll(service.Notes)
		}
		sys.Reason, sys.Warnings = reader.Prepare(sys.Reason), reader.PrepareAll(sys.Warnings)
		t.out.Systems = append(t.out.Systems, sys)
	}
	return err
}

const earlierBackupHint = "To recover a system that an earlier recovery left out, pass --backup with the id that isonomia backup list shows for it."

// chosenSystems returns the named systems of a backup, or all if none are named.
func chosenSystems(old *state.State, named []string) ([]string, error) {
	all := snapshots.SystemsInBackup(old)
	var chosen []string
	for _, name := range named {
		if !slices.Contains(all, name) {
			return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("the backup has no system %.80q", name),
				Hint: "It has " + cmp.Or(strings.Join(all, ", "), "none") + ". " + earlierBackupHint}
		}
		if !slices.Contains(chosen, name) {
			chosen = append(chosen, name)
		}
	}
	if len(named) == 0 {
		return all, nil
	}
	return chosen, nil
}

// clusterSetupCommands returns the commands that restore cluster-wide settings, such as remotes and certificates. They run before the first system is
// created. A repeated recovery that creates no system skips them, and so keeps the operator's later changes.
func (t *clusterRecovery) clusterSetupCommands(s *state.State) ([]state.Command, error) {
	if len(t.out.Systems) > 0 && !slices.ContainsFunc(t.out.Systems, func(sys api.RecoveredSystem) bool { return sys.Action == api.RecoveryCreate }) {
		return nil, nil
	}
	old := t.src.state
	if t.out.AdoptsKey = !isRecoveryKeyInUse(s); !t.out.AdoptsKey && s.Cluster.Recovery.Recipient != t.src.key.Recipient {
		t.warn("this cluster is in use, and keeps its own recovery key: keep both that key and the backup's key")
	}
	if t.src.key.Recipient == old.Cluster.Recovery.Replaced.Recipient {
		t.warn("a removed node may know this recovery key; make a new one afterwards: isonomia recovery-key FILE")
	}
	if n := old.People.Len(); n > 0 {
		t.warn("the user logins (%d) are not recovered: invite the users again", n)
	}
	if n := old.APITokens.Len(); n > 0 {
		t.warn("the API tokens (%d) are not recovered: create new ones", n)
	}
	remotes, err := t.src.reader.Recovered(old, t.managersKeyring(), time.Now().UTC())
	if err != nil {
		return nil, err
	}
	cmds, err := t.certificateCommands(s)
	if err != nil {
		return nil, err
	}
	receivers, err := t.alertReceiverCommands(s)
	if err != nil {
		return nil, err
	}
	cmds = append(cmds, receivers...)
	for _, cfg := range remotes {
		if have, ok := s.Remotes.Get(cfg.Name); !ok {
			cmds, t.out.Remotes = append(cmds, state.SetRemote{Config: cfg}), append(t.out.Remotes, cfg.Name)
		} else if have.URL != cfg.URL {
			t.warn("remote %s is not recovered: this cluster has another remote of that name", cfg.Name)
		}
	}
	return cmds, nil
}

// isRecoveryKeyInUse reports whether the cluster's current recovery key is already in use, and so must not be replaced by the backup's key.
func isRecoveryKeyInUse(s *state.State) bool {
	for _, r := range s.Remotes.All() {
		if r.Writable() {
			return true
		}
	}
	return s.Systems.Len() > 0 && !s.Cluster.Recovery.Confirmed.IsZero()
}

func (t *clusterRecovery) warn(format string, args ...any) {
	t.out.Warnings = append(t.out.Warnings, fmt.Sprintf(format, args...))
}

// propose commits the commands, and waits until this node's State reflects them.
func (t *clusterRecovery) propose(ctx context.Context, cmds ...state.Command) error {
	if len(cmds) == 0 {
		return nil
	}
	groups, err := codec.Group(cmds)
	if err != nil {
		return err
	}
	for _, group := range groups {
		results, err := t.cfg.Replica.Propose(ctx, group...)
		for _, r := range results {
			err = cmp.Or(err, r.Err())
		}
		if err != nil {
			return err
		}
	}
	_, err = t.cfg.Replica.Read(ctx)
	return err
}
