package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file tells a deployer which data, secrets and keys go to workers that are not dedicated to the system.

// dedicatedElsewhere is the reason why a node gets nothing of a system that it does not accept.
const dedicatedElsewhere = "the node is a worker that is dedicated to other systems"

// sharedKind is a kind of confidential thing that a worker can receive. Its text precedes a list of services or hosts.
type sharedKind string

const (
	sharedData      sharedKind = "the data of"
	sharedSecrets   sharedKind = "the secrets of"
	sharedKeys      sharedKind = "the TLS key of"
	sharedPasswords sharedKind = "the basic_auth passwords of"
)

// workerShare is something that one worker receives.
type workerShare struct {
	worker string // its name
	kind   sharedKind
	of     string // a service or a host
}

// workerShares maps each share to true if the worker gets it from the deployment, and to false if only a later move would bring it.
type workerShares map[workerShare]bool

// WorkerWarnings says what a manifest newly gives to workers that accept all systems.
func (in Compose) WorkerWarnings(m Manifest) []string {
	var workers []string
	for id, n := range in.State.Nodes.Refs("") {
		if !n.Server && len(n.Systems) == 0 && !n.Left && !n.Removed {
			workers = append(workers, id)
		}
	}
	if len(workers) == 0 {
		return nil
	}
	shares := in.composer().workerShares(workers, m.Instances, m.Ingresses)
	if deployed := TrustIn(config.ParseKnown, in.State).composerOf(in.System); deployed != nil {
		var instances []state.InstanceSpec
		for r := range in.State.SystemRefs(in.System) {
			instances = append(instances, r.InstanceSpec)
		}
		for share, wasCertain := range deployed.workerShares(workers, instances, in.State.Systems.At(in.System).WantedIngresses()) {
			if wasCertain || !shares[share] {
				delete(shares, share)
			}
		}
	}
	return shares.warnings()
}

func (c *composer) workerShares(workers []string, instances []state.InstanceSpec, ingresses []state.Ingress) workerShares {
	s, trust, shares := c.in.State, c.trust(), workerShares{}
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
		component := c.in.component(service)
		needsAnyHolder := isManaged(service) && trust.lacksHolders(component, service.State.Copies)
		for _, id := range workers {
			isThere, admitted := runs[serviceOn{service.Name, id}], trust.admitted(component)[id]
			// Which of the admitted workers gets a replica or a copy is decided later, so each one counts.
			getsReplica := admitted && (service.Replicates() && service.State.Replicas > 0 || service.OnMirror())
			getsCopy := needsAnyHolder || admitted && isManaged(service) && service.State.Copies > managers(s)
			if hasData && (isThere || admitted || getsCopy) {
				shares[workerShare{s.NodeName(id), sharedData, service.Name}] = isThere || getsReplica || getsCopy
			}
			if hasSecrets[service.Name] && (isThere || admitted) {
				shares[workerShare{s.NodeName(id), sharedSecrets, service.Name}] = isThere || getsReplica
			}
		}
	}
	for _, in := range ingresses {
		for _, id := range workers {
			serves := s.Nodes.At(id).Serves(c.in.System, in)
			if serves && in.TLS.Mode != state.TLSOff {
				shares[workerShare{s.NodeName(id), sharedKeys, in.Name()}] = true
			}
			if serves && in.HasPasswords() {
				shares[workerShare{s.NodeName(id), sharedPasswords, in.Name()}] = true
			}
		}
	}
	return shares
}

func managers(s *state.State) (count int) {
	for _, n := range s.Nodes.Refs("") {
		if MayHoldSecondCopies(*n) {
			count++
		}
	}
	return count
}

// warnings returns one sentence for each group of workers that receive the same things.
func (shares workerShares) warnings() (warnings []string) {
	byWorker := map[string]workerShares{}
	for share, isCertain := range shares {
		if byWorker[share.worker] == nil {
			byWorker[share.worker] = workerShares{}
		}
		byWorker[share.worker][share] = isCertain
	}
	groups := map[string][]string{}
	for _, worker := range state.SortedKeys(byWorker) {
		var clauses []string
		if now := byWorker[worker].list(true); now != "" {
			clauses = append(clauses, "will receive "+now)
		}
		if later := byWorker[worker].list(false); later != "" {
			clauses = append(clauses, "can receive "+later+" after a failover or a move")
		}
		text := strings.Join(clauses, ", and ")
		groups[text] = append(groups[text], worker)
	}
	for text, workers := range groups {
		subject := "the worker " + workers[0]
		if len(workers) > 1 {
			subject = "the workers " + shortList(workers)
		}
		warnings = append(warnings, fmt.Sprintf("%s %s; root on a worker can read what it receives, so restrict the nodes of these services and ingresses if you do not trust the worker", subject, text))
	}
	slices.Sort(warnings)
	return warnings
}

// list names the shares that are certain, or the others.
func (shares workerShares) list(certain bool) string {
	var parts []string
	for _, kind := range []sharedKind{sharedData, sharedSecrets, sharedKeys, sharedPasswords} {
		var names []string
		for share, isCertain := range shares {
			if share.kind == kind && isCertain == certain {
				names = append(names, share.of)
			}
		}
		if len(names) > 0 {
			slices.Sort(names)
			parts = append(parts, string(kind)+" "+shortList(names))
		}
	}
	return strings.Join(parts, " and ")
}
