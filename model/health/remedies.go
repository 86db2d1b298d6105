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

// This file finds out what brings back the services that wait for a node that is down.

// RemedyAction is the kind of a Remedy.
type RemedyAction string

// Actions of a Remedy.
const (
	RemedyTakeOver  RemedyAction = "take_over"  // a person lets the services continue from a copy
	RemedyWait      RemedyAction = "wait"       // the cluster takes the services over by itself
	RemedyRestore   RemedyAction = "restore"    // a copy exists, but a take-over uses it only if a person names it
	RemedyStartNode RemedyAction = "start_node" // no other node has the data, or can run the services
)

// Remedy says what brings back services of one system that wait for nodes that are down.
type Remedy struct {
	Action   RemedyAction
	Services []string // for a take-over: the services to name in its requests
	Nodes    []string // names of the nodes that are down
	Message  string
	Hint     string // as in Problem; "" if no command helps
}

const takeOverAll = "isonomia restore --take-over"

// Remedies returns the remedies of a system, with the take-over first. It parses the model only while a service waits for a node.
func Remedies(parse config.Parser, s *state.State, system string, now time.Time) []Remedy {
	waiting := waitingForNodes(s, system)
	if len(waiting) == 0 {
		return nil
	}
	fenced := withDownNodesFenced(s)
	stores := strandedStores(fenced, system, now)
	elsewhere := placedAfterTakeOver(parse, fenced, system, stores)

	var movable, refused []strandedStore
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
	if len(refused) > 0 { // the services that use these data stay with them, and need no remedy of their own
		return append(remedies, refusedRemedies(refused)...)
	}
	immovable := slices.DeleteFunc(waiting, func(w waitingService) bool { return elsewhere[w.service] })
	if len(immovable) > 0 {
		remedies = append(remedies, immovableRemedy(immovable))
	}
	return remedies
}

// withDownNodesFenced skips the few seconds in which a take-over is still refused, so that the advice does not change when they end.
func withDownNodesFenced(s *state.State) *state.State {
	then := *s
	for id, n := range s.Nodes.All() {
		n.Fenced = n.Down
		then.Nodes = then.Nodes.Set(id, n)
	}
	return &then
}

// waitingService is a service and the name of the node, which is down, that has its instance or its data.
type waitingService struct{ service, node string }

// waitingForNodes returns the services that are meant to run, and have their data or all their instances on nodes that are down.
func waitingForNodes(s *state.State, system string) (waiting []waitingService) {
	onLiveNode := map[string]bool{}
	for r := range s.SystemRefs(system) {
		if r.Obsolete || r.Job || r.Halted != "" {
			continue
		}
		node := s.Nodes.At(r.Node)
		if reconcile.IsStranded(s, *r) {
			node = dataNode(s, *r)
		}
		if !node.Down {
			onLiveNode[r.Service] = true
		} else if !node.Removed {
			waiting = append(waiting, waitingService{r.Service, node.Name})
		}
	}
	return slices.DeleteFunc(waiting, func(w waitingService) bool { return onLiveNode[w.service] })
}

func dataNode(s *state.State, r state.Instance) state.Node {
	held := s.Custody.At(r.CustodyKey())
	return s.Nodes.At(cmp.Or(held.Node, held.From))
}

// strandedStore is a service whose data are on a node that is down, with the plan or the refusal of its take-over.
type strandedStore struct {
	waitingService
	plan      reconcile.RestorePlan
	refusal   *reconcile.Refusal
	automatic bool
}

// strandedStores returns the stores that isonomia restore --take-over would name. A database goes with its server, and a
// volume with its mirror, unless the mirror has no second copy.
func strandedStores(s *state.State, system string, now time.Time) (stores []strandedStore) {
	stranded := slices.DeleteFunc(s.SystemInstances(system), func(r state.Instance) bool {
		return !reconcile.IsStranded(s, r) || s.IsLost(r.CustodyKey()) || !dataNode(s, r).Down
	})
	for _, r := range stranded {
		if r.Carrier != "" {
			continue
		}
		store := examineStore(s, r, now)
		lacksSecondMirror := r.IsMirror() && store.refusal != nil && store.refusal.Cause == reconcile.RefusedNotFound
		if !lacksSecondMirror {
			stores = append(stores, store)
			continue
		}
		for _, carried := range stranded {
			if carried.Carrier == r.CustodyKey() {
				stores = append(stores, examineStore(s, carried, now))
			}
		}
	}
	slices.SortFunc(stores, func(a, b strandedStore) int { return cmp.Compare(a.service, b.service) })
	return stores
}

func examineStore(s *state.State, r state.Instance, now time.Time) strandedStore {
	store := strandedStore{waitingService: waitingService{r.Service, dataNode(s, r).Name}}
	request := reconcile.RestoreRequest{System: r.System, Service: r.Service, TakeOver: true}
	var err error
	store.plan, err = reconcile.PlanRestore(s, request)
	if lagging := liveReplica(s, r); err != nil && lagging != "" { // the real plan asks that node, and offers its copy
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

// liveReplica returns the id of a node that is up and has a replica of a database server; "" if there is none.
func liveReplica(s *state.State, server state.Instance) string {
	if server.IsMirror() { // a side that is still being filled is no copy
		return ""
	}
	for _, id := range s.Replication.At(server.CustodyKey()).Nodes() {
		if !s.Nodes.At(id).Down {
			return id
		}
	}
	return ""
}

// placedAfterTakeOver returns the services that would have an instance on a live node once all possible take-overs are done.
func placedAfterTakeOver(parse config.Parser, s *state.State, system string, stores []strandedStore) map[string]bool {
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
	if diags.HasErrors() { // nothing is known against any service, and the plan of the take-over shows the error
		for r := range s.SystemRefs(system) {
			placed[r.Service] = true
		}
	}
	return placed
}

// takeOverRemedy is for stores that can continue elsewhere. isAll says that the system has no other stranded stores.
func takeOverRemedy(stores []strandedStore, isAll bool) Remedy {
	var commands []string
	remedy := Remedy{Action: RemedyWait}
	for _, store := range stores {
		remedy.add(store.waitingService)
		commands = append(commands, "isonomia restore "+store.service+" --take-over")
		if !store.automatic {
			remedy.Action = RemedyTakeOver
		}
	}
	services, nodes := someOf(remedy.Services), someOf(remedy.Nodes)
	if remedy.Action == RemedyWait {
		remedy.Message = fmt.Sprintf("The cluster will automatically move %s from %s to another node, after the configured failover delay.", services, nodes)
		return remedy
	}
	remedy.Message = fmt.Sprintf("Another node can run %s from a snapshot or replica of the data. Take the data over on that node, or start %s again.", services, nodes)
	remedy.Hint = takeOverAll
	if !isAll { // that command refuses unless it can take over everything
		remedy.Hint = strings.Join(commands, " && ")
	}
	return remedy
}

// refusedRemedies returns one remedy for all stores without a copy, and one for each store whose copy a person must name.
func refusedRemedies(stores []strandedStore) (remedies []Remedy) {
	withoutCopy := Remedy{Action: RemedyStartNode}
	for _, store := range stores {
		if store.refusal.Cause == reconcile.RefusedNotFound {
			withoutCopy.add(store.waitingService)
			continue
		}
		remedy := Remedy{Action: RemedyRestore, Hint: "isonomia restore " + store.service + " --take-over --dry-run",
			Message: fmt.Sprintf("A take-over of %s by another node is refused with the default options: %s. %s", store.service, store.refusal.Message, store.refusal.Hint)}
		remedy.add(store.waitingService)
		remedies = append(remedies, remedy)
	}
	if len(withoutCopy.Services) == 0 {
		return remedies
	}
	withoutCopy.Message = fmt.Sprintf("No node that is up has a copy of the data of %s, so start %s again. If the machine is permanently lost, remove it with isonomia remove %s. "+
		"After removing the node, you can import a dump or an archive, or start the service without data.", someOf(withoutCopy.Services), someOf(withoutCopy.Nodes), withoutCopy.Nodes[0])
	return append(remedies, withoutCopy)
}

func immovableRemedy(services []waitingService) Remedy {
	remedy := Remedy{Action: RemedyStartNode}
	for _, w := range services {
		remedy.add(w)
	}
	remedy.Message = fmt.Sprintf("No other node can run %s. Start %s again, add a node that meets the service's requirements, or deploy with a different placement.",
		someOf(remedy.Services), someOf(remedy.Nodes))
	return remedy
}

func (r *Remedy) add(w waitingService) {
	r.Services = withName(r.Services, w.service)
	r.Nodes = withName(r.Nodes, w.node)
}

func withName(sorted []string, name string) []string {
	i, found := slices.BinarySearch(sorted, name)
	if found {
		return sorted
	}
	return slices.Insert(sorted, i, name)
}

// nodeAdvice continues the message of a node that is down. The first action that any system needs is named. The texts name
// no system or service, because everybody may see the problems of nodes.
var nodeAdvice = []struct {
	action RemedyAction
	text   string
}{
	{RemedyTakeOver, "; to bring its services back, take over their data on another node"},
	{RemedyRestore, "; to bring its services back, start the node again, or restore their data from a snapshot or replica that you choose"},
	{RemedyStartNode, "; start the node again, because no other node can run its services or has their data"},
	{RemedyWait, "; other nodes will take over its services and their data automatically"},
}

// withAdvice adds to the problem of a node that is down what brings its services back.
func (e *examination) withAdvice(p Problem) Problem {
	for _, advice := range nodeAdvice {
		var systems []string
		var hint string
		for system, remedies := range e.seen.Remedies {
			for _, r := range remedies {
				if r.Action == advice.action && slices.Contains(r.Nodes, p.Node) {
					systems = withName(systems, system)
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
		case hint == takeOverAll:
			p.Hint = hint
			p.HintSystem = systems[0]
		default: // the hint names services, so only their own problems have it
			p.Hint = "isonomia status"
			p.HintSystem = systems[0]
		}
		break
	}
	return p
}

// remedyHint returns the command for an instance whose node is down.
func (e *examination) remedyHint(r state.Instance) string {
	remedies := e.seen.Remedies[r.System]
	for _, remedy := range remedies {
		if slices.Contains(remedy.Services, r.Service) {
			return cmp.Or(remedy.Hint, seeMembers)
		}
	}
	if len(remedies) == 1 && slices.Contains(remedies[0].Nodes, e.s.NodeName(r.Node)) { // the service waits for those data
		return cmp.Or(remedies[0].Hint, seeMembers)
	}
	return seeMembers
}
