package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file tells a deployer which data, secrets and keys go to workers that are not dedicated to the system.

const dedicatedWorkerReason = "the node is a worker that is dedicated to other systems"

// confidentialKind is a kind of confidential material that a worker can receive. In messages, its text precedes a list of services or hosts.
type confidentialKind string

const (
	confidentialData      confidentialKind = "the data of"
	confidentialSecrets   confidentialKind = "the secrets of"
	confidentialTLSKeys   confidentialKind = "the TLS key of"
	confidentialPasswords confidentialKind = "the basic_auth passwords of"
)

type confidentialItemOnWorker struct {
	worker string // the worker's node name
	kind   confidentialKind
	of     string // the service or host name that the material belongs to
}

// confidentialItemsOnWorkers maps each disclosure to true if the deployment itself causes it, and to false if only a later move or failover would.
type confidentialItemsOnWorkers map[confidentialItemOnWorker]bool

// WorkerWarnings lists the data, secrets and keys that a manifest newly gives to workers which are not dedicated to any system.
func (in Compose) WorkerWarnings(m diff.Manifest) []string {
	var workers []string
	for id, n := range in.State.Nodes.Refs("") {
		if !n.Server && len(n.Systems) == 0 && !n.Left && !n.Removed {
			workers = append(workers, id)
		}
	}
	if len(workers) == 0 {
		return nil
	}
	shares := in.composer().findConfidentialItemsOnWorkers(workers, m.Instances, m.Ingresses)
	if deployed := TrustIn(config.ParseKnown, in.State).composerForSystem(in.System); deployed != nil {
		var instances []state.InstanceSpec
		for r := range in.State.SystemRefs(in.System) {
			instances = append(instances, r.InstanceSpec)
		}
		for share, wasCertain := range deployed.findConfidentialItemsOnWorkers(workers, instances, in.State.Systems.At(in.System).WantedIngresses()) {
			if wasCertain || !shares[share] {
				delete(shares, share)
			}
		}
	}
	return shares.warnings()
}

func (c *composer) findConfidentialItemsOnWorkers(workers []string, instances []state.InstanceSpec, ingresses []state.Ingress) confidentialItemsOnWorkers {
	s, trust, shares := c.in.State, c.dataAccessRules(), confidentialItemsOnWorkers{}
	runs, hasSecrets := map[serviceOn]bool{}, map[string]bool{}
	for _, r := range instances {
		runs[serviceOn{r.Service, r.Node}] = true
		hasSecrets[r.Service] = hasSecrets[r.Service] || len(r.Spec.Secrets) > 0
	}
	for _, service := range c.services {
		hasData := service.State != nil && !service.IsMirror()
		if !hasData && !hasSecrets[service.Name] {
			continue
		}
		component := c.in.custodyKeyOf(service)
		for _, id := range workers {
			isThere, admitted := runs[serviceOn{service.Name, id}], trust.nodesAllowedByModel(component)[id]
			// Which of the allowed workers gets a replica or a copy is decided later, so each one counts.
			getsReplica := admitted && (service.Replicates() && service.State.Replicas > 0 || service.OnMirror())
			getsCopy := admitted && query.IsManaged(service) && service.State.Copies > countAvailableManagers(s)
			if hasData && (isThere || admitted) {
				shares[confidentialItemOnWorker{s.NodeName(id), confidentialData, service.Name}] = isThere || getsReplica || getsCopy
			}
			if hasSecrets[service.Name] && (isThere || admitted) {
				shares[confidentialItemOnWorker{s.NodeName(id), confidentialSecrets, service.Name}] = isThere || getsReplica
			}
		}
	}
	for _, in := range ingresses {
		for _, id := range workers {
			serves := s.Nodes.At(id).Serves(c.in.System, in)
			if serves && in.TLS.Mode != state.TLSOff {
				shares[confidentialItemOnWorker{s.NodeName(id), confidentialTLSKeys, in.Name()}] = true
			}
			if serves && in.HasPasswords() {
				shares[confidentialItemOnWorker{s.NodeName(id), confidentialPasswords, in.Name()}] = true
			}
		}
	}
	return shares
}

func countAvailableManagers(s *state.State) (count int) {
	for _, n := range s.Nodes.Refs("") {
		if snapshots.MayHoldSecondCopies(*n) {
			count++
		}
	}
	return count
}

// warnings returns one sentence for each group of workers that receive the same confidential material.
func (shares confidentialItemsOnWorkers) warnings() (warnings []string) {
	byWorker := map[string]confidentialItemsOnWorkers{}
	for share, isCertain := range shares {
		if byWorker[share.worker] == nil {
			byWorker[share.worker] = confidentialItemsOnWorkers{}
		}
		byWorker[share.worker][share] = isCertain
	}
	groups := map[string][]string{}
	for _, worker := range state.SortedKeys(byWorker) {
		var clauses []string
		if now := byWorker[worker].describe(true); now != "" {
			clauses = append(clauses, "will receive "+now)
		}
		if later := byWorker[worker].describe(false); later != "" {
			clauses = append(clauses, "can receive "+later+" after a failover or a move")
		}
		text := strings.Join(clauses, ", and ")
		groups[text] = append(groups[text], worker)
	}
	for text, workers := range groups {
		subject := "the worker " + workers[0]
		if len(workers) > 1 {
			subject = "the workers " + query.ShortList(workers)
		}
		warnings = append(warnings, fmt.Sprintf("%s %s; root on a worker can read what it receives, so restrict the nodes of these services and ingresses if you do not trust the worker", subject, text))
	}
	slices.Sort(warnings)
	return warnings
}

// describe lists the material that workers receive for certain, or, if certain is false, the material that they may receive later.
func (shares confidentialItemsOnWorkers) describe(certain bool) string {
	var parts []string
	for _, kind := range []confidentialKind{confidentialData, confidentialSecrets, confidentialTLSKeys, confidentialPasswords} {
		var names []string
		for share, isCertain := range shares {
			if share.kind == kind && isCertain == certain {
				names = append(names, share.of)
			}
		}
		if len(names) > 0 {
			slices.Sort(names)
			parts = append(parts, string(kind)+" "+query.ShortList(names))
		}
	}
	return strings.Join(parts, " and ")
}
