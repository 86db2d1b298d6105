package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// tellProtection adds the changes of policies, for which no instance restarts.
func (p *Plan) tellProtection(s *state.State, wanted specs) {
	if len(p.Policies) == 0 {
		return
	}
	rows := map[string]int{}
	for i, c := range slices.Backward(p.Changes) {
		rows[c.Service] = i
	}
	if i, has := rows[state.MirrorService]; has && p.Changes[i].Action == ActStop && leavesMirror(s, wanted) {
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
		if r.Spec.Type != types.Process { // only a process could be restarted for a snapshot
			was.Freeze = policy.Freeze
		}
		var ofReplicas []string
		if r.Replicates {
			ofReplicas = replicaChanges(r, was, policy)
		}
		reasons := slices.Concat(ofReplicas, mirrorFreeChange(was, policy), snapshotChanges(was, policy))
		if i, has := rows[r.Service]; has {
			p.Changes[i].Reasons = append(p.Changes[i].Reasons, reasons...)
		} else if len(reasons) > 0 {
			p.Changes = append(p.Changes, Change{Action: ActChange, Service: r.Service, Node: r.Node, Reasons: reasons, PolicyOnly: len(ofReplicas) == 0})
		}
	}
}

// leavesMirror reports whether one of the instances has mirrored data now, and will not.
func leavesMirror(s *state.State, wanted specs) bool {
	for _, r := range wanted {
		if s.Policy(r.System, r.Service).Mirror && !r.OnMirror() {
			return true
		}
	}
	return false
}

// WriteNoun returns what people call one change of a component's data.
func WriteNoun(component string) string {
	if _, _, container := state.SplitCustodyKey(component); container == types.PostgreSQLServer {
		return "commit"
	}
	return "write"
}

func replicaChanges(r *state.InstanceSpec, was, is state.StatePolicy) (reasons []string) {
	switch {
	case is.Replicas == was.Replicas:
	case r.IsMirror():
		reasons = append(reasons, "the mirror stores each write on a second node")
	case was.Managed:
		reasons = append(reasons, fmt.Sprintf("replicas changed from %d to %d", was.Replicas, is.Replicas))
	default:
		reasons = append(reasons, fmt.Sprintf("replicas = %d", is.Replicas))
	}
	if is.Strict && !was.Strict {
		reasons = append(reasons, "it becomes strict: "+WriteNoun(r.CustodyKey())+"s wait whenever there is no replica")
	} else if was.Strict && !is.Strict {
		reasons = append(reasons, "strict is turned off")
	}
	return reasons
}

// snapshotChanges names the attributes of a state block whose effect changes. Data that are new have no changes.
func snapshotChanges(was, is state.StatePolicy) (reasons []string) {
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
	compare("every", orNever(was.Every), orNever(is.Every))
	compare("take_over", orNever(failoverWait(was)), orNever(failoverWait(is)))
	compare("offsite", !was.NotOffsite, !is.NotOffsite)
	compare("keep", was.Keep, cmp.Or(is.Keep, state.DefaultKeep))
	compare("keep_daily", was.Daily, is.Daily)
	compare("keep_weekly", was.Weekly, is.Weekly)
	compare("keep_monthly", was.Monthly, is.Monthly)
	compare("at_upgrade", describeAtUpgrade(was), describeAtUpgrade(is))
	compare("freeze", was.Freeze, is.Freeze)
	compare("drill", orNever(was.Drill), orNever(is.Drill))
	if was.Verify != is.Verify {
		reasons = append(reasons, "verify changed")
	}
	return reasons
}

func describeAtUpgrade(p state.StatePolicy) string {
	if !p.AtUpgrade && !p.NotAtUpgrade {
		return "the default"
	}
	return fmt.Sprint(p.AtUpgrade)
}

// failoverWait returns the take_over that is in effect, written or not; 0 = never.
func failoverWait(p state.StatePolicy) time.Duration {
	if p.FailsOver() || p.Mirror {
		return cmp.Or(p.TakeOver, DefaultPromotion)
	}
	wait, _ := takeOverAfter(p)
	return wait
}

func orNever(d time.Duration) string {
	if d <= 0 {
		return "never"
	}
	return quantity.Duration(d)
}

// Disagreements returns a warning for each server or mirror that would fail over with all its writes, while another store of its
// application would go back to a snapshot. source is that of the model.
func (x *Stakes) Disagreements(source state.Source) (warnings []string) {
	stores := servicesWhere(x.services, x.isStore)
	hasHeir := func(s *config.Service) bool {
		return (s.Replicates() || s.OnMirror()) && state.Heir(x.in.State, x.in.component(s)).HasAll()
	}
	servers := servicesWhere(x.services, func(s *config.Service) bool { return s.Replicates() && x.specs[s.Name] != nil && hasHeir(s) })
	if len(servers) == 0 {
		return nil
	}
	goBack := servicesWhere(stores, func(s *config.Service) bool {
		every, _ := x.promisedCopy(s)
		return !hasHeir(s) && (every > 0 || x.policy(s).Copies > 1)
	})
	joined := func(s *config.Service) []*config.Service {
		next := slices.Clone(x.usersOf(s.Name))
		for _, name := range linked(s) {
			next = append(next, cmp.Or(x.named[name], s)) // it may be undeployed
		}
		return next
	}
	for _, server := range servers {
		names := serviceNames(goBack)
		if !IsComposeProject(source) {
			names = both(names, serviceNames(reachable([]*config.Service{server}, map[string]bool{}, joined)))
		}
		if len(names) > 0 && server.IsMirror() {
			warnings = append(warnings, fmt.Sprintf("if a node dies, the mirror fails over without losing a write, but %s would go back in time to a snapshot: "+
				"one part of the data may then refer to files or records that the other part lacks. Use a mirror or replicas for all of the data", shortList(names)))
		} else if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("if a node dies, %s fails over without losing a commit, but %s would go back in time to a snapshot: "+
				"database rows may then refer to files or records that no longer exist. More frequent snapshots (the setting every) narrow the gap", server.Name, shortList(names)))
		}
	}
	return warnings
}
