package snapshots

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// A cluster can come to write to a remote that has systems which it lacks: after a partial recovery, a take-over, or a rebuild from an outdated log.
// Nobody has deleted those systems. So each former writer's last backup stays until all of its systems are in state.RemoteConfig.Released.

// WriterOf returns the name under which a cluster writes backups. It changes when the cluster is rebuilt, which may lose systems.
func WriterOf(c state.Cluster) string {
	if c.Epoch <= 1 {
		return c.ID
	}
	return fmt.Sprintf("%s@%d", c.ID, c.Epoch)
}

// ClusterOf returns the id of a writer's cluster.
func ClusterOf(writer string) string {
	id, _, _ := strings.Cut(writer, "@")
	return id
}

// SystemsInBackup returns the sorted systems that can be recovered from a backup with the State old. One that has only secrets counts too.
func SystemsInBackup(old *state.State) []string {
	all := map[string]bool{}
	for name := range old.Systems.All() {
		all[name] = true
	}
	for _, secret := range old.Secrets.All() {
		all[secret.System] = true
	}
	return slices.DeleteFunc(state.SortedKeys(all), func(name string) bool { return old.Previews.At(name).IsTemporary() }) // the backup has none of its data
}

// LastOfFormerWriters returns the positions of each former writer's last whole backup, and of the broken ones that it wrote later.
func LastOfFormerWriters(s *state.State, backups []StoredBackup) (last []int) {
	found := map[string]bool{WriterOf(s.Cluster): true, "": true}
	for i, b := range backups {
		if !found[b.Writer] {
			last, found[b.Writer] = append(last, i), !b.Broken
		}
	}
	return last
}

// Unrecovered returns the systems for which backups are kept, by the id of the backup.
func Unrecovered(s *state.State, r state.RemoteConfig, backups []StoredBackup) map[string][]string {
	kept := map[string][]string{}
	for _, i := range LastOfFormerWriters(s, backups) {
		b := backups[i]
		for _, system := range b.Systems {
			hasSurvivedRebuild := ClusterOf(b.Writer) == s.Cluster.ID && s.Systems.Has(system)
			if !hasSurvivedRebuild && !slices.Contains(r.Released, b.Writer+"/"+system) {
				kept[b.ID] = append(kept[b.ID], system)
			}
		}
	}
	return kept
}

// ForgetSystem returns r without its reason to keep backups for an unrecovered system. ok is false if it keeps none for that system.
func ForgetSystem(s *state.State, r state.RemoteConfig, backups []StoredBackup, system string) (_ state.RemoteConfig, ok bool) {
	kept := Unrecovered(s, r, backups)
	for _, b := range backups {
		if slices.Contains(kept[b.ID], system) {
			r.Released, ok = slices.Concat(r.Released, []string{b.Writer + "/" + system}), true
		}
	}
	return r, ok
}

// AfterRecovery returns the commands that let the former backups of a recovered system expire. old is the State in its backup.
func AfterRecovery(s, old *state.State, system string) (cmds []state.Command) {
	entry := WriterOf(old.Cluster) + "/" + system
	for _, r := range s.Remotes.All() {
		if !slices.Contains(r.Released, entry) {
			r.Released = slices.Concat(r.Released, []string{entry})
			cmds = append(cmds, state.SetRemote{Config: r.RemoteConfig, Revision: r.Revision})
		}
	}
	return cmds
}
