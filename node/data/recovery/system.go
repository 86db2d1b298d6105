package recovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/backup"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// planSystem describes a system's recovery in sys, and returns the commands that perform it, or none if the recovery is refused.
func (t *clusterRecovery) planSystem(ctx context.Context, s *state.State, sys *api.RecoveredSystem, snaps []state.Snapshot) []state.Command {
	p, diags := plan.Recovery{State: s, Old: t.src.state, System: sys.Name, Backup: t.src.backup.ID, Snapshots: snaps, Nodes: t.out.Nodes,
		Holder: t.cfg.Node, AllowEmpty: t.req.AllowEmpty, Files: t.files, Parse: t.cfg.Parse, At: time.Now().UTC()}.Run()
	if diags.HasErrors() {
		sys.Action, sys.Reason = api.RecoveryRefuse, "the system's model cannot be deployed on these nodes, which may need the old nodes' names or attributes: "+diags.Error()
		return nil
	}
	values, warnings := t.secretsToRestore(s, sys.Name, snaps)
	sys.Services, sys.Secrets, sys.Warnings = []api.RecoveredService{}, len(diff.WithoutSealedTexts(state.SortedKeys(values))), slices.Concat(sys.Warnings, p.Warnings, warnings, t.warnAboutLostUndeployedData(sys.Name, p.Services))
	for _, service := range p.Services {
		service.Notes = append(service.Notes, failedDrillNotes(t.src.state.Drills.At(state.CustodyKey(sys.Name, service.Name, service.Type)))...)
		sys.Services = append(sys.Services, describeService(s, service))
	}
	for _, name := range state.SortedKeys(p.Draft.Packages) {
		if !slices.Contains(t.src.backup.Packages, p.Draft.Packages[name]) {
			sys.Warnings = append(sys.Warnings, fmt.Sprintf("the backup does not contain the package of %s: deploy it again", name))
		}
	}
	project, err := t.cfg.Vault.AdoptProject(sys.Name, p.Draft.Source.Project, t.src.reader.ManagersKeys)
	if err != nil {
		sys.Warnings = append(sys.Warnings, "the system's Compose files cannot be kept in this cluster: "+err.Error())
	}
	p.Draft.Source.Project = project
	p.Draft.ID, p.Draft.By = rand.Text(), t.by
	cmds := append(buildRecordCommands(t.src.state, p.Draft.Packages), p.Plan.Commands(p.Draft)...)
	if source := t.src.state.Previews.At(sys.Name).CopyOf; source != "" {
		cmds = slices.Insert(cmds, 0, state.Command(state.SetPreview{System: sys.Name, Preview: state.Preview{CopyOf: source}}))
	}
	then, _ := state.Apply(s, s.Index+1, cmds)
	var refusals []string
	for _, service := range p.Services {
		i := slices.IndexFunc(p.Plan.Added, func(r state.InstanceSpec) bool { return r.Service == service.Name && r.Spec.HostPath != "" })
		if i < 0 || service.Snapshot == nil {
			continue
		}
		warnings, err := t.cfg.CheckHostPath(ctx, then, p.Plan.Added[i], *service.Snapshot, t.files[p.Plan.Added[i].Spec.HostPath])
		if sys.Warnings = append(sys.Warnings, warnings...); err != nil {
			refusals = append(refusals, err.Error())
		}
	}
	if len(refusals) > 0 {
		sys.Action, sys.Reason = api.RecoveryRefuse, strings.Join(refusals, "; ")
		return nil
	}
	t.recordPlacementObstacles(then, sys)
	return cmds
}

// recordPlacementObstacles records in sys which of its services cannot be placed, or cannot commit writes, on the nodes of s.
func (t *clusterRecovery) recordPlacementObstacles(s *state.State, sys *api.RecoveredSystem) {
	unplaced, blocked := plan.Unplaced(t.cfg.Parse, s, sys.Name), plan.CannotCommit(t.cfg.Parse, s, sys.Name)
	for _, name := range state.SortedKeys(blocked) {
		if !slices.ContainsFunc(sys.Services, func(x api.RecoveredService) bool { return x.Name == name }) { // a repeated recovery lists only incomplete services, so add the service that cannot commit
			sys.Services = append(sys.Services, api.RecoveredService{Name: name, Type: types.PostgreSQLServer, Nodes: []string{}})
		}
	}
	for i := range sys.Services {
		x := &sys.Services[i]
		x.CannotCommit, x.Obstacle = blocked[x.Name] != "", cmp.Or(blocked[x.Name], unplaced[x.Name])
	}
}

func describeService(s *state.State, of plan.RecoveredService) api.RecoveredService {
	out := api.RecoveredService{Name: of.Name, Type: of.Type, Nodes: []string{}, NoData: of.NoData, Stopped: of.Stopped, Unplaced: of.Unplaced, Notes: of.Notes}
	for _, id := range of.Nodes {
		out.Nodes = append(out.Nodes, s.NodeName(id))
	}
	slices.Sort(out.Nodes)
	if of.Snapshot != nil {
		out.Snapshot = new(describeSnapshot(*of.Snapshot))
	}
	return out
}

func (t *clusterRecovery) warnAboutLostUndeployedData(system string, deployed []plan.RecoveredService) (warnings []string) {
	for component := range t.src.state.Custody.Prefix(system + "/") {
		_, name, _ := state.SplitCustodyKey(component)
		if !state.IsMirror(component) && len(t.src.backup.SnapshotsOf(snapshots.BackedUpIn(t.src.state, component))) == 0 && !slices.ContainsFunc(deployed, func(s plan.RecoveredService) bool { return s.Name == name }) {
			warnings = append(warnings, fmt.Sprintf("%s was not deployed, and its data is not in this backup; an older backup may have it", name))
		}
	}
	return warnings
}

// incompleteServices returns the services that an earlier recovery left without a node or data, so that repeating it does not report success.
func incompleteServices(s, old *state.State, system string) []api.RecoveredService {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	lacking := []api.RecoveredService{}
	for _, name := range state.KnownServices(old, system) {
		was, is := old.ServiceInstances(system, name), s.ServiceInstances(system, name)
		if len(was) == 0 || was[0].Job || was[0].IsMirror() || slices.Contains(in.Excluded, name) {
			continue
		}
		key := was[0].CustodyKey()
		empty := len(is) > 0 && is[0].Halted != "" && old.Custody.Has(key) && !s.Custody.Has(key)
		unplaced := len(is) == 0 && old.Systems.At(system).Settled == old.Systems.At(system).Intent // during a deployment, the service may belong only to the model that was not recovered
		if empty || unplaced {
			lacking = append(lacking, api.RecoveredService{Name: name, Type: was[0].Spec.Type, Nodes: []string{}, NoData: empty, Stopped: empty, Unplaced: unplaced})
		}
	}
	return lacking
}

// failedDrillNotes describes a service's failed restore drills. Such data may load and still be wrong, which only the user can judge.
func failedDrillNotes(d state.Drills) (notes []string) {
	for _, remote := range state.SortedKeys(d.Remotes) {
		last, passed := d.Remotes[remote].Judged, d.Remotes[remote].Passed
		if last.Verdict != state.DrillFailed && last.Verdict != state.DrillShrunk {
			continue
		}
		notes = append(notes, fmt.Sprintf("the drill of snapshot %d from %s did not pass: %s", last.Generation, remote, last.Reason))
		if passed.Backup != "" {
			notes = append(notes, fmt.Sprintf("backup %s on %s passed a restore drill, with data from %s", passed.Backup, remote, formatTimestamp(passed.Taken)))
		}
	}
	return notes
}

// buildRecordCommands restores the build records of the given packages, so that the next deploy need not rebuild them. These records are unsigned, so
// each is valid only while its output is deployed.
func buildRecordCommands(old *state.State, packages map[string]string) (cmds []state.Command) {
	trees := slices.Sorted(maps.Values(packages))
	for _, b := range old.Builds.All() {
		if _, deployed := slices.BinarySearch(trees, b.Output); deployed {
			cmds = append(cmds, state.RecordBuild{Build: state.BuildRecord{Input: b.Input, Output: b.Output, At: b.At}})
		}
	}
	return cmds
}

// secretsAuthor is recorded as the author of secrets that a recovery sets. A repeated recovery may overwrite only those.
const secretsAuthor = "isonomia recover"

// secretsToRestore returns a system's secret values from the backup, except for secrets that a user has already set in s.
func (t *clusterRecovery) secretsToRestore(s *state.State, system string, snaps []state.Snapshot) (values map[string][]byte, warnings []string) {
	old, values := t.src.state, map[string][]byte{}
	if plan.RecoveredIntent(old, system, snaps).Number != old.Systems.At(system).Intent { // the values must belong to the model that comes back
		old, _ = state.WithoutTrialSecrets(old, system)
	}
	for key, secret := range old.Secrets.Prefix(state.SecretKey(system, "")) {
		if have, set := s.Secrets.Get(key); set && have.Newest().By != secretsAuthor {
			warnings = append(warnings, fmt.Sprintf("secret %s keeps the value that it has in this cluster", secret.Name))
		} else if value, ok := secrets.NewestValue(secret, t.src.reader.ManagersKeys); ok {
			values[secret.Name] = value
		} else {
			warnings = append(warnings, fmt.Sprintf("secret %s cannot be read: set it again", secret.Name))
		}
	}
	return values, warnings
}

func (t *clusterRecovery) recoverSystem(ctx context.Context, sys *api.RecoveredSystem) (err error) {
	switch sys.Action {
	case api.RecoveryCreate:
		sys.Warnings = nil // createSystem plans again, with the data that was really downloaded
		err = t.createSystem(ctx, sys)
	case api.RecoveryResume:
		err = t.resumeSystem(ctx, sys)
	case api.RecoveryRefuse:
	}
	if err != nil || sys.Action == api.RecoveryRefuse {
		return err
	}
	s := t.cfg.Replica.State()
	sys.Intent = s.Systems.At(sys.Name).Intent
	return t.propose(ctx, snapshots.AfterRecovery(s, t.src.state, sys.Name)...)
}

// createSystem downloads all data and packages of a system, and only then commits the system to the Raft log.
func (t *clusterRecovery) createSystem(ctx context.Context, sys *api.RecoveredSystem) error {
	var snaps []state.Snapshot
	for component := range t.src.state.Custody.Prefix(sys.Name + "/") {
		got, err := t.fetchServiceSnapshots(ctx, sys, component)
		if err != nil {
			return err
		}
		carried := snapshots.ComesInCarrier(t.src.state, t.src.backup.Snapshots, component)
		if !carried && len(snapshots.UsableSnapshots(got, component)) == 0 && len(got) < len(t.src.backup.SnapshotsOf(component)) && !t.req.AllowEmpty {
			_, service, _ := state.SplitCustodyKey(component)
			sys.Action = api.RecoveryRefuse
			sys.Reason = fmt.Sprintf("the data of %s is damaged in this backup: choose another backup with --backup, or start without the data with --allow-empty", service)
			return nil
		}
		snaps = append(snaps, got...)
	}
	if err := t.fetchPackages(ctx, sys, plan.RecoveredIntent(t.src.state, sys.Name, snaps)); err != nil {
		return err
	}
	s, err := t.setSecrets(ctx, sys.Name, snaps)
	if err != nil {
		return err
	}
	if err = t.propose(ctx, t.planSystem(ctx, s, sys, snaps)...); err == nil && sys.Action == api.RecoveryCreate {
		t.cfg.Emit(api.Event{Kind: state.KindRecover, System: sys.Name, By: t.by, Message: fmt.Sprintf("from backup %s, of %s", t.src.backup.ID, formatTimestamp(t.src.backup.Time))})
	}
	return err
}

func (t *clusterRecovery) setSecrets(ctx context.Context, system string, snaps []state.Snapshot) (*state.State, error) {
	for values, _ := t.secretsToRestore(t.cfg.Replica.State(), system, snaps); ; {
		s, err := t.cfg.Replica.Read(ctx)
		switch {
		case err != nil:
			return nil, err
		case s.Systems.Has(system):
			return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("system %s was created while the recovery was running", system)}
		case len(values) == 0:
			return s, nil
		}
		if _, err := t.cfg.Vault.SetAll(ctx, api.SecretsRequest{System: system, Values: takeSecretsForOneEntry(values), By: secretsAuthor}); err != nil {
			return nil, err
		}
	}
}

// takeSecretsForOneEntry removes and returns as many values as fit into one entry of the log.
func takeSecretsForOneEntry(values map[string][]byte) map[string][]byte {
	const bytesBesideValue = 512
	taken, size := map[string][]byte{}, 0
	for name, value := range values {
		if size += len(value) + bytesBesideValue; size > diff.PartBytes {
			break
		}
		taken[name] = value
		delete(values, name)
	}
	return taken
}

// fetchServiceSnapshots downloads a service's usable snapshots, and returns its snapshots in the backup except for those found damaged.
func (t *clusterRecovery) fetchServiceSnapshots(ctx context.Context, sys *api.RecoveredSystem, component string) ([]state.Snapshot, error) {
	snaps, fetched := t.src.backup.SnapshotsOf(component), map[uint64]bool{}
	if len(snaps) == 0 {
		return nil, nil
	}
	if err := t.cfg.Vault.AdoptKeys(ctx, component, t.src.reader.SnapshotKeys(t.src.state, component)); err != nil {
		return nil, err
	}
	key, err := t.cfg.Vault.Key(ctx, component)
	if err != nil {
		return nil, err
	}
	for {
		wanted := slices.DeleteFunc(snapshots.UsableSnapshots(snaps, component), func(x state.Snapshot) bool { return fetched[x.Generation] })
		if len(wanted) == 0 {
			return snaps, nil
		}
		next := wanted[len(wanted)-1]
		i := slices.IndexFunc(snaps, func(x state.Snapshot) bool { return x.Generation == next.Generation })
		fetched[next.Generation] = true
		snaps[i], err = t.downloadOrVerify(ctx, next, key, t.startProgressReport(fmt.Sprintf("snapshot %d of %s/%s", next.Generation, sys.Name, next.Service)))
		if isBackupDamage(err) {
			snaps, sys.Warnings = slices.Delete(snaps, i, i+1), append(sys.Warnings, "left out: "+err.Error())
		} else if err != nil {
			return nil, err
		}
	}
}

// fetchPackages downloads a system's packages. A damaged package is only a warning: unlike data, a new deploy can replace it.
func (t *clusterRecovery) fetchPackages(ctx context.Context, sys *api.RecoveredSystem, in state.Intent) error {
	seen := map[string]bool{}
	for _, name := range state.SortedKeys(in.Packages) {
		tree := in.Packages[name]
		if seen[tree] || !slices.Contains(t.src.backup.Packages, tree) {
			continue
		}
		seen[tree] = true
		err := t.src.reader.Fetch(ctx, t.cfg.Store, backup.PackagesScope, tree, snapshotstore.FetchOptions{Progress: t.startProgressReport("the package of " + sys.Name + "/" + name)})
		if isBackupDamage(err) {
			sys.Warnings = append(sys.Warnings, fmt.Sprintf("the package of %s is damaged, so deploy it again: %v", name, err))
		} else if err != nil {
			return fmt.Errorf("the package of %s: %w", name, err)
		}
	}
	return nil
}

// resumeSystem downloads again the data that has not reached its services yet, because the node that first downloaded it may be gone.
func (t *clusterRecovery) resumeSystem(ctx context.Context, sys *api.RecoveredSystem) error {
	s := t.cfg.Replica.State()
	in, _ := s.Intent(sys.Name, s.Systems.At(sys.Name).Intent)
	if err := t.fetchPackages(ctx, sys, in); err != nil {
		return err
	}
	for component := range s.Transit.Prefix(sys.Name + "/") {
		got, err := t.fetchServiceSnapshots(ctx, sys, component)
		if err != nil {
			return err
		}
		held := state.HoldSnapshots{Node: t.cfg.Node}
		for _, snap := range t.cfg.Replica.State().ComponentSnapshots(component) {
			if slices.ContainsFunc(snapshots.UsableSnapshots(got, component), func(x state.Snapshot) bool { return x.ID == snap.ID && x.Remote == "" }) {
				held.Items = append(held.Items, state.HeldSnapshot{Key: snap.Key(), ID: snap.ID})
			}
		}
		if err := t.propose(ctx, held); err != nil {
			return err
		}
	}
	return t.propose(ctx, t.lateChoices(t.cfg.Replica.State(), sys.Name)...)
}

func (t *clusterRecovery) startProgressReport(what string) func(done, total int64) {
	t.progress(api.RecoveryEvent{Fetching: what})
	return func(done, total int64) { t.progress(api.RecoveryEvent{Fetching: what, Done: done, Total: total}) }
}
