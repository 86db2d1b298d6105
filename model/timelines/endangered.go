package timelines

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file decides which data an update endangers. The answer is stored with the generation (state.Generation.Saved), where the snapshots, the
// plan, retention and the rollback read it.

// Update is a system as a deployment or a rollback leaves it.
type Update struct {
	System     string
	Instances  []state.InstanceSpec
	ConnectsTo map[string][]string          // by service
	Policies   map[string]state.StatePolicy // by service
	IsProject  bool                         // it is a Compose project
}

// Endangered returns the existing data that an update can change, by custody key.
func Endangered(s *state.State, u Update) map[string]state.SavedData {
	if !slices.ContainsFunc(u.Instances, state.InstanceSpec.HasSnapshots) {
		return nil
	}
	opened, replaced := s.OpenedGeneration(u.System), s.UpdateUnderWay(u.System)
	ran, _ := s.Intent(u.System, s.Systems.At(u.System).Settled)
	if ran.Purpose == state.PurposeDown {
		ran, _ = s.Intent(u.System, ran.Undo)
	}
	var changed, withNewPackage []state.InstanceSpec
	for _, r := range u.Instances {
		if now := s.Instances.Ref(r.Key); now != nil && now.First <= opened {
			continue
		}
		var before []state.InstanceSpec
		for _, old := range s.ServiceInstances(u.System, r.Service) {
			if old.First <= opened && !old.IsSaver() { // what a deployment has only prepared is still new
				before = append(before, old.InstanceSpec)
			}
		}
		if !isNewProgram(r, before) {
			continue
		}
		changed = append(changed, r)
		hasPackage := func(old state.InstanceSpec) bool { return old.Spec.Package == r.Spec.Package }
		isKnown := slices.ContainsFunc(before, hasPackage) || len(before) == 0 && slices.Contains(query.SortedValues(ran.Packages), r.Spec.Package)
		if r.Spec.Package != "" && !isKnown && ran.Number != 0 { // until a deployment has succeeded, there is no version to go back to
			withNewPackage = append(withNewPackage, r)
		}
	}
	all, required := map[string]state.SavedData{}, u.dataReachedBy(withNewPackage)
	var newPackages []string
	for _, r := range withNewPackage {
		newPackages = append(newPackages, r.Spec.Package)
	}
	for component := range u.dataReachedBy(changed) {
		if snap, isSaved := s.SnapshotBeforeCommand(component, newPackages...); isSaved {
			all[component] = state.SavedData{Snapshot: snap.Generation, ID: snap.ID, IsBeforeCommand: true}
			continue
		}
		held, exists := s.Custody.Get(component)
		if !exists {
			continue
		}
		_, service, _ := state.SplitCustodyKey(component)
		stored, isStored := s.SnapshotByID(component, held.Snapshot) // data that is only in a snapshot needs no other
		if !isStored && replaced.Number > opened {                   // its instances that stay are not prepared again
			stored, _ = s.SavedSnapshot(component, replaced.Saved[component])
		}
		isDeclared, isReached := required[component]
		isAtHand := isDeclared || !s.Nodes.At(held.Node).Down // a dead node holds up only the services that are known to need it
		all[component] = state.SavedData{Snapshot: stored.Generation, ID: stored.ID, Required: isReached && isAtHand && !u.Policies[service].NotAtUpgrade}
	}
	return all
}

// ReachesData reports whether a deployed instance has data, or depends on a service that has, at any depth.
func ReachesData(s *state.State, r state.InstanceSpec) bool {
	var u Update
	for other := range s.SystemRefs(r.System) {
		if !other.Obsolete {
			u.Instances = append(u.Instances, other.InstanceSpec)
		}
	}
	return len(u.dataReachedBy([]state.InstanceSpec{r})) > 0
}

// isNewProgram reports whether r may treat data differently from the instances that its service had before. Each run of a job may. A server changes
// the data of its databases only with its major version: they are services of their own.
func isNewProgram(r state.InstanceSpec, before []state.InstanceSpec) bool {
	switch {
	case r.Spec.Type == types.Volume || r.Spec.Type == types.Package || r.IsMirror():
		return false
	case query.HostsDatabases(r):
		return slices.ContainsFunc(before, func(old state.InstanceSpec) bool { return query.MajorVersion(old) != query.MajorVersion(r) })
	}
	return !slices.ContainsFunc(before, func(old state.InstanceSpec) bool {
		return query.SameProgram(old, r) && (!r.Job || old.Spec.Restarted == r.Spec.Restarted)
	})
}

// dataReachedBy returns the custody keys of the data that some instances can change, themselves or through any chain of other services. A value is true
// if the model declares that chain. The containers of a Compose project need not say whom they use, so they reach all of its data that gets snapshots.
func (u Update) dataReachedBy(writers []state.InstanceSpec) map[string]bool {
	if len(writers) == 0 {
		return nil
	}
	byKey, byService := map[string]*state.InstanceSpec{}, map[string][]*state.InstanceSpec{}
	for i := range u.Instances {
		r := &u.Instances[i]
		byKey[r.Key], byService[r.Service] = r, append(byService[r.Service], r)
	}
	reached, seen := map[string]bool{}, map[string]bool{}
	var visit func(r *state.InstanceSpec, isDeclared bool)
	visit = func(r *state.InstanceSpec, isDeclared bool) {
		if seen[r.Key] {
			return
		}
		seen[r.Key] = true
		p := u.Policies[r.Service]
		if isSaved := !p.NotAtUpgrade && (p.SecondCopy || p.Every > 0 || p.Copies > 1); r.HasSnapshots() && (isDeclared || isSaved) {
			reached[r.CustodyKey()] = isDeclared
		}
		if r.Guest != "" { // the other data of its server stays as it is
			return
		}
		used := slices.Clone(u.ConnectsTo[r.Service])
		for _, on := range r.DependsOn {
			used = append(used, query.DependencyService(on, byKey[on]))
		}
		for _, service := range used {
			for _, d := range byService[service] {
				if isReadOnly := d.Spec.Type == types.Volume && !r.WritesTo(*d); !isReadOnly && !query.HostsDatabases(*d) {
					visit(d, isDeclared)
				}
			}
		}
	}
	for i := range writers {
		visit(&writers[i], true)
	}
	for _, r := range u.Instances {
		if u.IsProject && r.Spec.Launch.Image {
			visit(byKey[r.Key], false)
		}
	}
	return reached
}

// SavedBy returns the data that a generation has endangered, with its snapshots. Release fd2b74a5 and earlier ones did not record that, so for their
// generations it is concluded from the instances, and from the marks on the snapshots.
func SavedBy(s *state.State, g state.Generation) map[string]state.SavedData {
	if g.RecordsSaved || g.Kind != state.KindDeploy && g.Kind != state.KindRollback {
		return g.Saved
	}
	in, _ := s.Intent(g.System, g.Intent)
	u := Update{System: g.System, Policies: map[string]state.StatePolicy{}, IsProject: query.IsComposeProject(in.Source)}
	gone := map[string][]state.InstanceSpec{}
	for _, key := range g.Gone {
		gone[s.Specs.At(key).Service] = append(gone[s.Specs.At(key).Service], s.Specs.At(key))
	}
	var changed []state.InstanceSpec
	keys, _ := s.Manifest(g.System, g.Number)
	for _, key := range keys {
		r := s.Specs.At(key)
		u.Instances, u.Policies[r.Service] = append(u.Instances, r), s.Policy(g.System, r.Service)
		if slices.Contains(g.Added, key) && isNewProgram(r, gone[r.Service]) {
			changed = append(changed, r)
		}
	}
	all := map[string]state.SavedData{}
	for component := range u.dataReachedBy(changed) {
		snap, _ := s.NewestOwn(component, func(x state.Snapshot) bool {
			// Up to release cb9a0d2, a snapshot that was taken when its service stopped has no Before.
			return x.Of < g.Number && (x.Before >= g.Number || x.Before == 0 && x.At.After(g.At))
		})
		all[component] = state.SavedData{Snapshot: snap.Generation, ID: snap.ID}
	}
	return all
}
