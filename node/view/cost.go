package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

var downtimeTexts = map[plan.Downtime]struct{ name, text string }{
	plan.NoDowntime:      {"none", ""},
	plan.UntilSpare:      {"spare", "for seconds"},
	plan.UntilPromotion:  {"promotion", "for about"},
	plan.UntilNewReplica: {"new_replica", "until a new replica is in sync"},
	plan.UntilTakeOver:   {"take_over", "for about"},
	plan.UntilOperator:   {"operator", "until you fail over by hand"},
	plan.UntilReturn:     {"return", "until the node is back"},
}

var dataLossNames = map[plan.DataLoss]string{plan.LosesNothing: "none", plan.LosesWrites: "writes", plan.LosesAll: "all"}

// FailureCost describes the downtime and data loss of a node failure, with a remedy in the syntax of the deployed source (Compose or HCL). dead are
// the ids of the nodes that the user asked about; without any, it is the cost of any one node.
func FailureCost(s *state.State, in state.Intent, cost plan.Cost, dead ...string) *api.FailureCost {
	out := &api.FailureCost{Nodes: []string{}, Downtime: downtimeTexts[plan.NoDowntime].name, Loss: dataLossNames[plan.LosesNothing]}
	ids := slices.Clone(dead)
	for _, f := range slices.Concat(cost.Down, cost.Lost) {
		ids = append(ids, f.Node)
	}
	for _, id := range sortedUnique(ids) {
		out.Nodes = append(out.Nodes, s.NodeName(id))
	}
	slices.Sort(out.Nodes)
	premise := "If a node dies"
	if len(dead) > 0 || len(out.Nodes) == 1 {
		premise = "If " + namesWithVerb(out.Nodes, "dies", "die")
	} else if len(out.Nodes) > 1 {
		premise += ", at worst"
	}
	downtime := addDowntime(out, cost.Down)
	loss := addDataLoss(out, cost.Lost)
	reader := Reader(s, in.System, in.Source)
	out.Message = reader.Prepare(premise + ": " + downtime + "; " + loss + ".")
	if r := cost.Remedy; r.Kind != "" {
		message, paste := describeRemedy(r, query.IsComposeProject(in.Source))
		out.Remedy = &api.Remedy{Kind: string(r.Kind), Message: reader.Prepare(message), Paste: reader.Prepare(paste)}
	}
	return out
}

// addDowntime fills in the fields about downtime, and returns their text.
func addDowntime(out *api.FailureCost, down []plan.Fate) string {
	if len(down) == 0 {
		return "no service goes down"
	}
	hasProgram := slices.ContainsFunc(down, func(f plan.Fate) bool { return !f.Passive })
	for _, f := range down {
		out.QuorumLost = out.QuorumLost || f.NoQuorum
		if !f.Passive || !hasProgram {
			out.Down = append(out.Down, f.Service)
		}
	}
	worst := down[0]
	out.Down = sortedUnique(out.Down)
	out.Downtime = downtimeTexts[worst.Downtime].name
	text := namesWithVerb(out.Down, "is", "are") + " down " + downtimeTexts[worst.Downtime].text
	if worst.Downtime != plan.UntilPromotion && worst.Downtime != plan.UntilTakeOver {
		return text
	}
	out.DownSeconds = int(worst.Wait.Seconds())
	if worst.Wait > 2*time.Minute {
		worst.Wait = worst.Wait.Round(time.Minute)
	}
	return text + " " + units.Duration(worst.Wait)
}

// addDataLoss fills in the fields about lost data, and returns their text.
func addDataLoss(out *api.FailureCost, lost []plan.Fate) string {
	if len(lost) == 0 {
		return "no data is lost"
	}
	for _, f := range lost {
		out.Lost = append(out.Lost, cmp.Or(f.Path, f.Service))
	}
	worst := lost[0]
	out.Lost = sortedUnique(out.Lost)
	out.Loss = dataLossNames[worst.Loss]
	if worst.Loss == plan.LosesAll {
		return "the only copy of " + joinNamesBriefly(out.Lost) + " is lost with its disk"
	}
	out.Copy = string(state.CopySnapshot)
	source := "last snapshot copied to another node"
	if worst.IsBackup {
		out.Copy = string(state.CopyBackup)
		source = "backup"
	}
	out.CopyAt = worst.CopyAt
	age := units.Duration(worst.Age.Truncate(time.Minute)) + " old"
	if worst.CopyAt.IsZero() {
		out.CopyEverySeconds = int(worst.Age.Seconds())
		age = "every " + units.Duration(worst.Age)
	} else if worst.Age < time.Minute {
		age = "under 1m old"
	}
	return fmt.Sprintf("%s the writes since the %s (%s)", namesWithVerb(out.Lost, "loses", "lose"), source, age)
}

func describeRemedy(r plan.Remedy, isCompose bool) (message, paste string) {
	inLanguage := func(yaml, hcl string) string { return suggest.InLanguage(isCompose, yaml, hcl) }
	services := joinNamesBriefly(r.Services)
	switch r.Kind {
	case plan.RemedyRemote:
		return "Add a backup:", "isonomia backup remote add NAME URL"
	case plan.RemedyManagers:
		return "Failover needs a quorum, and so three managers:", "isonomia node add" + strings.Repeat(" USER@HOST", r.Count)
	case plan.RemedyRevive:
		return "Failover needs a quorum, so bring back the voters that are down:", "isonomia members"
	case plan.RemedyVolume:
		return "Better: give " + services + " a volume in place of the node's path" + inLanguage(", for example with x-isonomia.volumes_below.", "."), ""
	case plan.RemedyManage:
		return "Better: remove " + inLanguage("managed: false", "managed = false") + " for " + services + ".", ""
	case plan.RemedyPlace:
		return "No other node can run " + services + "; see why:", "isonomia plan --explain=" + r.Services[0]
	case plan.RemedySnapshot:
		if len(r.Services) > maxListedNames {
			return "To copy now:", "isonomia snapshot"
		}
		return "To copy now:", "isonomia snapshot " + strings.Join(r.Services, " ")
	case plan.RemedyTakeOver:
		return "Better: remove " + inLanguage("take_over: never", `take_over = "never"`) + " for " + services + ".", ""
	case plan.RemedyReplicas:
		return "To reduce this risk, set in " + services + ":", fmt.Sprintf(inLanguage("x-isonomia: {database: {replicas: %d}}", "replicas = %d"), r.Count)
	case plan.RemedyMirror:
		return whereToPasteRemedy(r, isCompose), inLanguage("x-isonomia: {mirror: true}", "mirror = true")
	case plan.RemedySync:
		return "This risk remains until the mirror is in sync.", ""
	case plan.RemedyInstances:
		return "If two instances can run at once, reduce this risk by setting in " + services + ":", inLanguage("deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}", "instances = 2")
	}
	settings := []string{fmt.Sprintf(inLanguage("every: %s", "every = %q"), quantity.Duration(r.Every))}
	if r.Freeze && !isCompose { // a Compose service is paused anyway
		settings = append(settings, "freeze = true")
	}
	if r.NoTakeOver {
		settings = append(settings, inLanguage("take_over: never", `take_over = "never"`))
	}
	if !isCompose { // HCL takes only one attribute on a line
		return whereToPasteRemedy(r, isCompose), fmt.Sprintf("copies = %d\n%s", r.Count, strings.Join(settings, "\n"))
	}
	return whereToPasteRemedy(r, isCompose), fmt.Sprintf("x-isonomia: {copies: %d, backups: {%s}}", r.Count, strings.Join(settings, ", "))
}

// whereToPasteRemedy returns the sentence that says where a remedy's settings go in the user's file.
func whereToPasteRemedy(r plan.Remedy, isCompose bool) string {
	switch {
	case !isCompose:
		return "To reduce this risk, set in the state block of " + joinNamesBriefly(r.Services) + ":"
	case r.Replaces:
		return "To reduce this risk, replace the current settings for " + joinNamesBriefly(r.Services) + " with:"
	case len(r.Writers) > 0:
		return "To reduce this risk, set in " + joinNamesBriefly(r.Writers) + ":"
	}
	return "To reduce this risk, set at the top of the Compose file:"
}

func sortedUnique(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

const maxListedNames = 3

func joinNamesBriefly(names []string) string {
	switch n := len(names); {
	case n > maxListedNames:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedNames-1], ", "), n-maxListedNames+1)
	case n > 1:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

func namesWithVerb(names []string, singular, plural string) string {
	if len(names) == 1 {
		return names[0] + " " + singular
	}
	return joinNamesBriefly(names) + " " + plural
}

// CurrentFailureCost returns the downtime and data loss if these nodes failed now. Without nodes, it considers the failure of any one node.
func CurrentFailureCost(s *state.State, system string, voters plan.Voters, dead ...string) *api.FailureCost {
	stakes := plan.StakesOf(parsed.Model, s, system, voters, time.Now())
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	switch {
	case stakes == nil, state.IsUnmountable(s, state.MirrorKey(system)): // the system is down already, and no copy may be usable
		return nil
	case len(dead) == 0:
		return FailureCost(s, in, stakes.CostOfAny())
	}
	return FailureCost(s, in, stakes.CostOf(dead...), dead...)
}
