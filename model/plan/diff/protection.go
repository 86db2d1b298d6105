package diff

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// addPolicyChanges adds the changes of snapshot and replication policies to the plan. They restart no instance.
func (p *Plan) addPolicyChanges(s *state.State, wanted instanceSpecsByKey) {
	if len(p.Policies) == 0 {
		return
	}
	rows := map[string]int{}
	for i, c := range slices.Backward(p.Changes) {
		rows[c.Service] = i
	}
	if i, has := rows[state.MirrorService]; has && p.Changes[i].Action == ActStop && movesDataOffMirror(s, wanted) {
		p.Changes[i].Reasons = []string{"writes are no longer kept on a second node"}
	}
	told := map[string]bool{}
	for _, r := range wanted {
		policy, changes := p.Policies[r.Service]
		if !changes || told[r.Service] {
			continue
		}
		told[r.Service] = true
		was := s.Policy(p.System, r.Service)
		if r.Spec.Type != types.Process || snapshots.IsComposeContainer(s, *r) { // Freeze matters only for a process that would otherwise be restarted for a snapshot.
			was.Freeze = policy.Freeze
		}
		var ofReplicas []string
		if r.Replicates {
			ofReplicas = describeReplicaChanges(r, was, policy)
		}
		reasons := slices.Concat(ofReplicas, describeMirrorFreeChange(was, policy), describeSnapshotPolicyChanges(was, policy))
		if i, has := rows[r.Service]; has {
			p.Changes[i].Reasons = append(p.Changes[i].Reasons, reasons...)
		} else if len(reasons) > 0 {
			p.Changes = append(p.Changes, Change{Action: ActChange, Service: r.Service, Node: r.Node, Reasons: reasons, PolicyOnly: len(ofReplicas) == 0})
		}
	}
}

// movesDataOffMirror reports whether any wanted instance has its data on the mirrored disk now, and will no longer have it there.
func movesDataOffMirror(s *state.State, wanted instanceSpecsByKey) bool {
	for _, r := range wanted {
		if s.Policy(r.System, r.Service).Mirror && !r.OnMirror() {
			return true
		}
	}
	return false
}

// WriteNoun returns the word for one change of a service's data in messages: "commit" for PostgreSQL, otherwise "write".
func WriteNoun(component string) string {
	if _, _, container := state.SplitCustodyKey(component); container == types.PostgreSQLServer {
		return "commit"
	}
	return "write"
}

func describeReplicaChanges(r *state.InstanceSpec, was, is state.StatePolicy) (reasons []string) {
	switch {
	case is.Replicas == was.Replicas:
	case r.IsMirror():
		reasons = append(reasons, "the mirror stores each write on a second node")
	case was.Managed:
		reasons = append(reasons, fmt.Sprintf("replicas changed from %d to %d", was.Replicas, is.Replicas))
	default:
		reasons = append(reasons, fmt.Sprintf("replicas set to %d", is.Replicas))
	}
	if is.Strict && !was.Strict {
		reasons = append(reasons, "it becomes strict: "+WriteNoun(r.CustodyKey())+"s wait whenever there is no replica")
	} else if was.Strict && !is.Strict {
		reasons = append(reasons, "strict is turned off")
	}
	return reasons
}

// describeSnapshotPolicyChanges lists the attributes of a service's state block whose effect changes. It lists none for a new service.
func describeSnapshotPolicyChanges(was, is state.StatePolicy) (reasons []string) {
	switch {
	case !was.Managed && is.Mirror:
		return []string{"its data is mirrored"}
	case !was.Managed:
		return nil
	case !is.Managed:
		return []string{"the service itself no longer has managed data (data that Isonomia snapshots and moves), so only the volumes that it mounts get snapshots"}
	}
	compare := func(attribute string, from, to any) {
		if from != to {
			reasons = append(reasons, fmt.Sprintf("%s changed from %v to %v", attribute, from, to))
		}
	}
	compare("mirror", was.Mirror, is.Mirror)
	compare("copies", was.Copies, max(is.Copies, 1))
	compare("second_copy", was.SecondCopy, is.SecondCopy)
	compare("every", formatDurationOrNever(was.Every), formatDurationOrNever(is.Every))
	compare("take_over", formatDurationOrNever(effectiveFailoverDelay(was)), formatDurationOrNever(effectiveFailoverDelay(is)))
	compare("offsite", !was.NotOffsite, !is.NotOffsite)
	compare("keep", was.Keep, cmp.Or(is.Keep, state.DefaultKeep))
	compare("keep_daily", was.Daily, is.Daily)
	compare("keep_weekly", was.Weekly, is.Weekly)
	compare("keep_monthly", was.Monthly, is.Monthly)
	compare("at_upgrade", describeAtUpgradeSetting(was), describeAtUpgradeSetting(is))
	compare("freeze", was.Freeze, is.Freeze)
	compare("drill", formatDurationOrNever(was.Drill), formatDurationOrNever(is.Drill))
	if was.Verify != is.Verify {
		reasons = append(reasons, "verify changed")
	}
	return reasons
}

func describeAtUpgradeSetting(p state.StatePolicy) string {
	if !p.AtUpgrade && !p.NotAtUpgrade {
		return "the default"
	}
	return fmt.Sprint(p.AtUpgrade)
}

// effectiveFailoverDelay returns the take_over delay of a policy, or its default. It returns 0 if the service never fails over.
func effectiveFailoverDelay(p state.StatePolicy) time.Duration {
	if p.FailsOver() || p.Mirror {
		return cmp.Or(p.TakeOver, snapshots.DefaultPromotion)
	}
	wait, _ := snapshots.TakeOverDelay(p)
	return wait
}

func formatDurationOrNever(d time.Duration) string {
	if d <= 0 {
		return "never"
	}
	return quantity.Duration(d)
}

// MirroredBinds returns a copy of a service's mounts in which all shared volumes are marked as stored on the mirror.
func MirroredBinds(binds state.Binds) state.Binds {
	list := binds.List()
	for i := range list {
		list[i].Mirrored = list[i].Shared != ""
	}
	return state.BindsOf(list)
}

// describeMirrorFreeChange describes a change of the setting mirror_free. It returns nil if there is none, or if the mirror is new.
func describeMirrorFreeChange(was, is state.StatePolicy) []string {
	switch {
	case was.MirrorFree == is.MirrorFree || !was.Managed:
		return nil
	case is.MirrorFree == 0:
		return []string{"mirror_free returns to its default; the mirror does not shrink"}
	}
	return []string{fmt.Sprintf("the mirror grows on both nodes whenever less than %s is free, and never shrinks", FormatDiskSize(is.MirrorFree))}
}

// FormatDiskSize formats a number of bytes as a model would write it.
func FormatDiskSize(bytes int64) string { return quantity.Format(state.AttrDisk, bytes*quantity.Milli) }
