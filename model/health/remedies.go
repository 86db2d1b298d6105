package health

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file works out how a user can bring back the services that are waiting for a node that is down.

// RemedyAction is the kind of a Remedy.
type RemedyAction string

// The values of RemedyAction: the ways to bring back services whose node is down.
const (
	RemedyTakeOver  RemedyAction = "take_over"  // a user must let the services continue from a snapshot or replica
	RemedyWait      RemedyAction = "wait"       // the cluster will fail the services over automatically
	RemedyRestore   RemedyAction = "restore"    // a snapshot or replica exists, but a user must select it explicitly
	RemedyStartNode RemedyAction = "start_node" // no other node has the data, or can run the services
)

// Remedy tells the user how to bring back services of one system that are waiting for nodes that are down.
type Remedy struct {
	Action   RemedyAction
	Services []string // the waiting services; for a take-over (failover), those that the restore requests must name
	Nodes    []string // names of the nodes that are down
	Message  string
	Hint     string // a command, as in Problem; empty if no command helps
	// IsUnplaceable says that no other node can run the services, even after a take-over.
	IsUnplaceable bool
}

const takeOverAllCommand = "isonomia restore --take-over"

// Remedies returns the remedies for a system, with the take-over first. It parses the model only if a service is waiting for a node.
func Remedies(parse config.Parser, s *state.State, system string, now time.Time) []Remedy {
	waiting := servicesWaitingForNodes(s, system)
	if len(waiting) == 0 {
		return nil
	}
	fenced := withDownNodesFenced(s)
	stores := findDataOnDownNodes(fenced, system, now)
	elsewhere := servicesPlacedAfterTakeOver(parse, fenced, system, stores)

	var movable, refused []dataOnDownNode
	for _, store := range stores {
		if store.refusal != nil {
			refused = append(refused, store)
		} else if elsewhere[store.service] {
			movable = append(movable, store)
		}
	}
	var remedies []Remedy
	if len(movable) > 0 {
		remedies = append(remedies, takeOverRemedy(movable, len(movable) == len(stores)))
	}
	if len(refused) > 0 { // services that merely depend on data whose take-over is refused need no advice of their own
		return append(remedies, remediesForRefusedTakeOvers(refused)...)
	}
	immovable := slices.DeleteFunc(waiting, func(w waitingService) bool { return elsewhere[w.service] })
	if len(immovable) > 0 {
		remedies = append(remedies, remedyForUnplaceable(immovable))
	}
	return remedies
}

// Unplaceable returns the remedy that says that no other node can run a service, if there is one.
func Unplaceable(remedies []Remedy, service string) (Remedy, bool) {
	for _, r := range remedies {
		if r.IsUnplaceable && slices.Contains(r.Services, service) {
			return r, true
		}
	}
	return Remedy{}, false
}

// withDownNodesFenced returns s with all down nodes marked as fenced. Take-overs are refused for a few seconds until a node is fenced, and the advice
// should not change when that time ends.
func withDownNodesFenced(s *state.State) *state.State {
	then := *s
	for id, n := range s.Nodes.All() {
		n.Fenced = n.Down
		then.Nodes = then.Nodes.Set(id, n)
	}
	return &then
}

type waitingService struct{ service, node string }

// servicesWaitingForNodes returns the services that should be running, but whose data, or all of whose instances, are on nodes that are down.
func servicesWaitingForNodes(s *state.State, system string) (waiting []waitingService) {
	onLiveNode := map[string]bool{}
	for r := range s.SystemRefs(system) {
		if r.Obsolete || r.Job || r.Halted != "" {
			continue
		}
		node := s.Nodes.At(r.Node)
		if reconcile.IsStranded(s, *r) {
			node = nodeWithData(s, *r)
		}
		if !node.Down {
			onLiveNode[r.Service] = true
		} else if !node.Removed {
			waiting = append(waiting, waitingService{r.Service, node.Name})
		}
	}
	return slices.DeleteFunc(waiting, func(w waitingService) bool { return onLiveNode[w.service] })
}

func nodeWithData(s *state.State, r state.Instance) state.Node {
	held := s.Custody.At(r.CustodyKey())
	return s.Nodes.At(cmp.Or(held.Node, held.From))
}

// dataOnDownNode is a volume or database whose node is down, with the plan for taking it over on another node, or the reason why that is refused.
type dataOnDownNode struct {
	waitingService
	plan      reconcile.RestorePlan
	refusal   *reconcile.Refusal
	automatic bool
}

// findDataOnDownNodes returns the volumes and databases that isonomia restore --take-over would act on. A database is covered by its server, and a volume
// by its mirror, unless the mirror has no second copy.
func findDataOnDownNodes(s *state.State, system string, now time.Time) (stores []dataOnDownNode) {
	stranded := slices.DeleteFunc(s.SystemInstances(system), func(r state.Instance) bool {
		return !reconcile.IsStranded(s, r) || s.IsLost(r.CustodyKey()) || !nodeWithData(s, r).Down
	})
	for _, r := range stranded {
		if r.Carrier != "" {
			continue
		}
		store := planDataTakeOver(s, r, now)
		lacksSecondMirror := r.IsMirror() && store.refusal != nil && store.refusal.Cause == reconcile.RefusedNotFound
		if !lacksSecondMirror {
			stores = append(stores, store)
			continue
		}
		for _, carried := range stranded {
			if carried.Carrier == r.CustodyKey() {
				stores = append(stores, planDataTakeOver(s, carried, now))
			}
		}
	}
	slices.SortFunc(stores, func(a, b dataOnDownNode) int { return cmp.Compare(a.service, b.service) })
	return stores
}

func planDataTakeOver(s *state.State, r state.Instance, now time.Time) dataOnDownNode {
	store := dataOnDownNode{waitingService: waitingService{r.Service, nodeWithData(s, r).Name}}
	request := reconcile.RestoreRequest{System: r.System, Service: r.Service, TakeOver: true}
	var err error
	store.plan, err = reconcile.PlanRestore(s, request)
	if lagging := liveReplicaNode(s, r); err != nil && lagging != "" { // a real take-over (failover) would ask the replica's node, and offer to promote the lagging replica
		store.plan, err = reconcile.PlanRestore(s.WithNominee(r.CustodyKey(), lagging), request)
	}
	store.refusal, _ = errors.AsType[*reconcile.Refusal](err)
	if r.Replicates && store.plan.Method == reconcile.RestoreByPromotion {
		_, store.automatic = Failover(s, r.CustodyKey())
	} else {
		_, _, obstacle := plan.TakeOverOf(s, r.CustodyKey(), now)
		store.automatic = obstacle == ""
	}
	return store
}

// liveReplicaNode returns the id of a live node that has a replica of the database server, or "" if there is none.
func liveReplicaNode(s *state.State, server state.Instance) string {
	if server.IsMirror() { // a mirror's replica is unusable until it is in sync
		return ""
	}
	for _, id := range s.Replication.At(server.CustodyKey()).Nodes() {
		if !s.Nodes.At(id).Down {
			return id
		}
	}
	return ""
}

// servicesPlacedAfterTakeOver returns the services that would have an instance on a live node once all possible take-overs are done.
func servicesPlacedAfterTakeOver(parse config.Parser, s *state.State, system string, stores []dataOnDownNode) map[string]bool {
	for _, store := range stores {
		if store.refusal == nil {
			s = store.plan.After(s)
		}
	}
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	manifest, diags := plan.ComposeIntent(parse, s, in)
	placed := map[string]bool{}
	for _, r := range manifest.Instances {
		placed[r.Service] = placed[r.Service] || !s.Nodes.At(r.Node).Down
	}
	if diags.HasErrors() { // assume that all services can be placed; the take-over's plan will show the error
		for r := range s.SystemRefs(system) {
			placed[r.Service] = true
		}
	}
	return placed
}

// takeOverRemedy returns the advice for volumes and databases that can continue on another node. isAll is true if the system has no others on down
// nodes.
func takeOverRemedy(stores []dataOnDownNode, isAll bool) Remedy {
	var commands []string
	remedy := Remedy{Action: RemedyWait}
	for _, store := range stores {
		remedy.addWaitingService(store.waitingService)
		commands = append(commands, "isonomia restore "+store.service+" --take-over")
		if !store.automatic {
			remedy.Action = RemedyTakeOver
		}
	}
	services, nodes := joinTruncated(remedy.Services), joinTruncated(remedy.Nodes)
	if remedy.Action == RemedyWait {
		remedy.Message = fmt.Sprintf("The cluster will automatically move %s from %s to another node, after the configured failover delay.", services, nodes)
		return remedy
	}
	remedy.Message = fmt.Sprintf("Another node can run %s from a snapshot or replica of the data. Take the data over on that node, or start %s again.", services, nodes)
	remedy.Hint = takeOverAllCommand
	if !isAll { // list one command per volume or database, because the command for the whole system refuses unless it can take over all of them
		remedy.Hint = strings.Join(commands, " && ")
	}
	return remedy
}

// remediesForRefusedTakeOvers returns one remedy for all volumes and databases without a copy, and one for each whose copy a user must select.
func remediesForRefusedTakeOvers(stores []dataOnDownNode) (remedies []Remedy) {
	withoutCopy := Remedy{Action: RemedyStartNode}
	for _, store := range stores {
		if store.refusal.Cause == reconcile.RefusedNotFound {
			withoutCopy.addWaitingService(store.waitingService)
			continue
		}
		remedy := Remedy{Action: RemedyRestore, Hint: "isonomia restore " + store.service + " --take-over --dry-run",
			Message: fmt.Sprintf("A take-over of %s by another node is refused with the default options: %s. %s", store.service, store.refusal.Message, store.refusal.Hint)}
		remedy.addWaitingService(store.waitingService)
		remedies = append(remedies, remedy)
	}
	if len(withoutCopy.Services) == 0 {
		return remedies
	}
	withoutCopy.Message = fmt.Sprintf("No node that is up has a copy of the data of %s, so start %s again. If the machine is permanently lost, remove it with isonomia remove %s. "+
		"After removing the node, you can import a dump or an archive, or start the service without data.", joinTruncated(withoutCopy.Services), joinTruncated(withoutCopy.Nodes), withoutCopy.Nodes[0])
	return append(remedies, withoutCopy)
}

func remedyForUnplaceable(services []waitingService) Remedy {
	remedy := Remedy{Action: RemedyStartNode, IsUnplaceable: true}
	for _, w := range services {
		remedy.addWaitingService(w)
	}
	remedy.Message = fmt.Sprintf("No other node can run %s. Start %s again, add a node that meets the service's requirements, or deploy without the setting that keeps the service there.",
		joinTruncated(remedy.Services), joinTruncated(remedy.Nodes))
	return remedy
}

func (r *Remedy) addWaitingService(w waitingService) {
	r.Services = insertSorted(r.Services, w.service)
	r.Nodes = insertSorted(r.Nodes, w.node)
}

func insertSorted(sorted []string, name string) []string {
	i, found := slices.BinarySearch(sorted, name)
	if found {
		return sorted
	}
	return slices.Insert(sorted, i, name)
}

// downNodeAdvice has the advice appended to the message of a node that is down; the first action that any system needs is used. The texts name no system
// or service, because every user may see the problems of nodes.
var downNodeAdvice = []struct {
	action RemedyAction
	text   string
}{
	{RemedyTakeOver, "; to bring its services back, take over their data on another node"},
	{RemedyRestore, "; to bring its services back, start the node again, or restore their data from a snapshot or replica that you choose"},
	{RemedyStartNode, "; start the node again, because no other node can run its services or has their data"},
	{RemedyWait, "; other nodes will take over its services and their data automatically"},
}

// withDownNodeAdvice extends the problem of a down node with advice on how to bring its services back.
func (e *problemChecker) withDownNodeAdvice(p Problem) Problem {
	for _, advice := range downNodeAdvice {
		var systems []string
		var hint string
		for system, remedies := range e.seen.Remedies {
			for _, r := range remedies {
				if r.Action == advice.action && slices.Contains(r.Nodes, p.Node) {
					systems = insertSorted(systems, system)
					hint = r.Hint
				}
			}
		}
		if len(systems) == 0 {
			continue
		}
		p.Message += advice.text
		switch {
		case hint == "":
		case len(systems) > 1:
			p.Hint = "isonomia status --all"
		case hint == takeOverAllCommand:
			p.Hint = hint
			p.HintSystem = systems[0]
		default: // the hint would reveal service names, so it appears only in the services' own problems
			p.Hint = "isonomia status"
			p.HintSystem = systems[0]
		}
		break
	}
	return p
}

func (e *problemChecker) remedyHint(r state.Instance) string {
	remedies := e.seen.Remedies[r.System]
	for _, remedy := range remedies {
		if slices.Contains(remedy.Services, r.Service) {
			return cmp.Or(remedy.Hint, membersHint)
		}
	}
	if len(remedies) == 1 && slices.Contains(remedies[0].Nodes, e.s.NodeName(r.Node)) { // the service is waiting for data that the system's only remedy brings back
		return cmp.Or(remedies[0].Hint, membersHint)
	}
	return membersHint
}
