package plan

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides what the automatic snapshot before an update may cost, and words its forecast.

// AllowanceBeforeUpdate returns what the snapshot of a store may cost before the newest generation of its system starts.
func AllowanceBeforeUpdate(s *state.State, store state.InstanceSpec) budget.Allowance {
	if state.RequiresSnapshot(s, store) {
		return budget.RequiredSnapshot()
	}
	g, _ := s.Generation(store.System, s.Systems.At(store.System).Generation)
	isStore := func(r state.InstanceSpec) bool { return r.CustodyKey() == store.CustodyKey() }
	for _, key := range g.Added {
		added := s.Specs.At(key)
		if g.Kind == state.KindDeploy && hasNewProgram(s, g, added) && slices.ContainsFunc(endangeredBy(s, added), isStore) {
			return budget.BeforeNewProgram()
		}
	}
	return budget.BeforeOtherChange()
}

// hasNewProgram reports whether an instance that g adds has a package or an image that its service did not have before.
func hasNewProgram(s *state.State, g state.Generation, added state.InstanceSpec) bool {
	isSame := func(r state.InstanceSpec) bool {
		return r.Service == added.Service && r.Spec.Package == added.Spec.Package
	}
	wasReplaced := slices.ContainsFunc(g.Gone, func(key string) bool { return isSame(s.Specs.At(key)) })
	hasOlderSibling := slices.ContainsFunc(s.ServiceInstances(added.System, added.Service), func(r state.Instance) bool {
		return r.First < g.Number && !r.Obsolete && isSame(r.InstanceSpec)
	})
	return !wasReplaced && !hasOlderSibling
}

// endangeredBy returns the stores that get a snapshot before a new instance starts, unless their policy says otherwise.
func endangeredBy(s *state.State, r state.InstanceSpec) (stores []state.InstanceSpec) {
	for _, on := range append([]string{r.Key}, r.DependsOn...) {
		used := s.Specs.At(on)
		if d, ok := s.Dependency(on); ok {
			used = d.InstanceSpec
		}
		canBeSaved := on == r.Key || used.CopiesLive() || slices.Contains(r.Spec.Launch.Writes(), used.Service)
		if used.Managed && canBeSaved && Endangers(s, r, used) {
			stores = append(stores, used)
		}
	}
	return append(stores, StatesBehind(s, r)...)
}

// StoresBeforeUpdate returns the State after a plan, and the running instances whose data get an automatic snapshot first. It
// leaves out those that move, and archives, which need no pause.
func (p Plan) StoresBeforeUpdate(s *state.State, d Draft) (then *state.State, running []state.Instance) {
	hasData := func(r state.Instance) bool { return r.Managed }
	if len(p.Added) == 0 || !slices.ContainsFunc(s.SystemInstances(p.System), hasData) {
		return s, nil
	}
	d.ID = "forecast"
	then, _ = state.Apply(s, s.Index+1, p.Commands(d))
	if then.Systems.At(p.System).Generation == p.Base { // the deployment meets that refusal too
		return s, nil
	}
	return then, savedBeforeUpdate(then, p.System)
}

func savedBeforeUpdate(s *state.State, system string) (running []state.Instance) {
	g, _ := s.Generation(system, s.Systems.At(system).Generation)
	endangered := map[string]bool{}
	for _, key := range g.Added {
		for _, store := range endangeredBy(s, s.Specs.At(key)) {
			endangered[store.CustodyKey()] = true
		}
	}
	for _, r := range s.SystemInstances(system) {
		held := s.Custody.At(r.CustodyKey())
		staysHere := held.Node == r.Node && !s.Nodes.At(r.Node).Down && !state.MustMove(s, r.InstanceSpec)
		wantsOne := (!s.Policy(system, r.Service).NotAtUpgrade || isSavedStopped(held)) && !types.Of(r.Spec.Type).Archives
		if endangered[r.CustodyKey()] && r.Managed && r.Phase == state.Active && staysHere && wantsOne {
			running = append(running, r)
		}
	}
	return running
}

// isSavedStopped reports whether data are about to be replaced or migrated. Their service is then stopped for as long as their snapshot takes.
func isSavedStopped(held state.Custody) bool { return held.Wanted != "" || held.Next != "" }

// Less than this is not worth a line in a plan.
const (
	toldPause = time.Second
	toldDelay = 10 * time.Second
)

// DescribeForecast returns the plan's warning about the snapshot of a store before an update; "" if it costs little.
func DescribeForecast(s *state.State, store state.InstanceSpec, f budget.Forecast) string {
	allowed := AllowanceBeforeUpdate(s, store)
	obstacle := allowed.Obstacle(f)
	if f.Lack > 0 {
		obstacle = budget.NoRoom
	} else if isSavedStopped(s.Custody.At(store.CustodyKey())) {
		return ""
	} else if allowed.Required && state.MustSave(s, s.Instances.At(store.Key)) {
		obstacle = budget.NoObstacle // its program is stopped, and only a freeze has a limit
	}
	switch why := DescribeObstacle(obstacle, f); {
	case why != "" && allowed.Required:
		return fmt.Sprintf("this update will probably fail, because %s requires a snapshot first, and the snapshot cannot be taken: %s", store.Service, why)
	case why != "":
		return DescribeSkippedSnapshot(s, store, why)
	case f.IsSmall() || f.Pause() < toldPause && f.Copy < toldDelay:
		return ""
	}
	return fmt.Sprintf("%s gets a snapshot before this update. The snapshot takes %s, and pauses the programs that use the data for %s",
		store.Service, roughly(f.Copy+f.Pause(), f), roughly(f.Pause(), f))
}

// DescribeSkippedSnapshot says that an update goes ahead without a snapshot of a store, and what is left to go back to.
func DescribeSkippedSnapshot(s *state.State, store state.InstanceSpec, why string) string {
	left := "No earlier snapshot exists"
	if newest, ok := s.NewestOwn(store.CustodyKey(), func(x state.Snapshot) bool { return !x.Bad() }); ok {
		left = fmt.Sprintf("The newest snapshot is number %d, taken at %s", newest.Generation, newest.At.UTC().Format("2006-01-02 15:04 UTC"))
	}
	if AllowanceBeforeUpdate(s, store) != budget.BeforeNewProgram() {
		return fmt.Sprintf("%s gets no snapshot before this update: %s. %s", store.Service, why, left)
	}
	return fmt.Sprintf("%s gets no snapshot before this update, so its data cannot be rolled back if the new version changes it: %s. %s. To require a snapshot before every update, set %s",
		store.Service, why, left, inSyntaxOf(s, store.System, "x-isonomia: {backups: {at_upgrade: true}}", "at_upgrade = true"))
}

// DescribeObstacle returns why a snapshot is not begun; "" for NoObstacle.
func DescribeObstacle(obstacle budget.Obstacle, f budget.Forecast) string {
	switch {
	case obstacle == budget.NoRoom:
		return fmt.Sprintf("the snapshot would take %s of disk space, which is %s more than is available", roughSize(f.Growth), roughSize(f.Lack))
	case obstacle == budget.LongDelay:
		return fmt.Sprintf("copying %s would take %s", roughSize(f.NewBytes), roughly(f.Copy, f))
	case obstacle == budget.LongPause && f.BusyRead > f.Walk:
		return fmt.Sprintf("the programs that use the data would be paused for %s, while the snapshot reads %s of files that they are writing", roughly(f.Pause(), f), roughSize(f.BusyBytes))
	case obstacle == budget.LongPause && f.Partial:
		return fmt.Sprintf("the programs that use the data would be paused for %s, while the snapshot checks more than %d files", roughly(f.Pause(), f), f.Entries)
	case obstacle == budget.LongPause:
		return fmt.Sprintf("the programs that use the data would be paused for %s, while the snapshot checks %d files", roughly(f.Pause(), f), f.Entries)
	}
	return ""
}

// RemedyForObstacle says what gives a store a copy although its scheduled snapshots meet an obstacle.
func RemedyForObstacle(s *state.State, store state.InstanceSpec, obstacle budget.Obstacle) string {
	remedy := "Free some disk space, or add a backup remote on another disk"
	if obstacle == budget.LongPause {
		remedy = "Snapshots of large files need no pause if the node's data directory is on XFS or btrfs, or if you set " + inSyntaxOf(s, store.System, "x-isonomia: {mirror: true}", "mirror = true")
	}
	if policy := s.PolicyOf(store.CustodyKey()); policy.SecondCopy && policy.Copies == 1 {
		remedy += ". If the data needs no second copy on another node, set " + inSyntaxOf(s, store.System, "x-isonomia: {copies: 1}", "copies = 1")
	}
	return remedy
}

// inSyntaxOf chooses a setting as the deployed model of a system would have it.
func inSyntaxOf(s *state.State, system, compose, hcl string) string {
	if in, _ := s.Intent(system, s.Systems.At(system).Intent); IsComposeProject(in.Source) {
		return compose
	}
	return hcl
}

func roughly(d time.Duration, f budget.Forecast) string {
	unit := time.Second
	if d > 2*time.Minute {
		unit = time.Minute
	}
	switch rounded := quantity.Duration(max(d.Round(unit), time.Second)); {
	case f.Partial:
		return "at least " + rounded
	case d < time.Second:
		return "less than " + rounded
	default:
		return "about " + rounded
	}
}

func roughSize(bytes int64) string {
	if bytes >= 1<<30 {
		return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))
	}
	return fmt.Sprintf("%d MiB", max(bytes>>20, 1))
}
