package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/placement"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Each node with data that cannot fail over is another single point of failure for its application. So such data and the services that use it prefer
// to share one node. This only affects services that need a node; it moves none.

// maxUnitsKeptTogether is the most placement units of an HCL model to keep on one node. A Compose project has no limit: it was written for one
// machine.
const maxUnitsKeptTogether = 32

// addApplicationAffinity tells the solver which placement units should share a node, because they belong to one application.
func (l *layout) addApplicationAffinity() {
	if l.in.Model.Distribution.HasStrategy {
		return
	}
	if !slices.ContainsFunc(l.services, l.hasDataWithoutFailover) {
		return
	}
	if l.in.Model.IsCompose() { // The containers of a Compose project can use each other without depends_on, so keep all of them together.
		l.preferOneNode(l.singleNodeUnits(l.services))
		return
	}
	for _, services := range l.applicationsWithoutFailover() {
		if units := l.singleNodeUnits(services); len(units) <= maxUnitsKeptTogether {
			l.preferOneNode(units)
		}
	}
}

// inLanguage returns the form of a piece of advice that fits the user's files.
func (c *composer) inLanguage(compose, hcl string) string {
	return suggest.InLanguage(c.in.Model.IsCompose(), compose, hcl)
}

// hasDataWithoutFailover reports whether a node failure would make a service's data unavailable, or set it back to a snapshot.
func (c *composer) hasDataWithoutFailover(s *config.Service) bool {
	writesPath := slices.ContainsFunc(nodeSpecificMounts(s), func(m rights.Mount) bool { return !m.ReadOnly })
	return runsOnOneNode(s) && (query.IsManaged(s) || writesPath) && !c.failsOverToReplica(s)
}

// failsOverToReplica reports whether a service is a server with automatic failover to a replica, or a database in such a server.
func (c *composer) failsOverToReplica(s *config.Service) bool {
	if server := c.named[s.Container]; server != nil {
		s = server
	}
	return s.State != nil && s.State.FailsOver()
}

func runsOnOneNode(s *config.Service) bool { return s.Instances == 1 && !s.All }

// applicationsWithoutFailover returns, for each application of a model, the services whose data cannot fail over and all services that need them.
func (c *composer) applicationsWithoutFailover() (applications [][]*config.Service) {
	data := slices.DeleteFunc(slices.Clone(c.services), func(s *config.Service) bool { return !c.hasDataWithoutFailover(s) })
	needsData := map[string]bool{}
	reachableServices(data, needsData, func(s *config.Service) []*config.Service { return c.clientServicesOf(s.Name) })
	joined := func(s *config.Service) []*config.Service {
		next := slices.Concat(c.clientServicesOf(s.Name), c.colocatedServices(s))
		for _, name := range query.LinkedServices(s) {
			if needsData[name] {
				next = append(next, c.named[name])
			}
		}
		return next
	}
	seen := map[string]bool{}
	for _, s := range data {
		if !seen[s.Name] {
			applications = append(applications, reachableServices([]*config.Service{s}, seen, joined))
		}
	}
	return applications
}

// reachableServices returns the services in from, and all that repeated calls of next lead to. It skips the services in seen, and adds the others to
// seen.
func reachableServices(from []*config.Service, seen map[string]bool, next func(*config.Service) []*config.Service) (found []*config.Service) {
	for open := slices.Clone(from); len(open) > 0; open = open[1:] {
		if s := open[0]; !seen[s.Name] {
			seen[s.Name] = true
			found = append(found, s)
			open = append(open, next(s)...)
		}
	}
	return found
}

// singleNodeUnits returns the placement units of services, except those that span several nodes with their instances or replicas.
func (l *layout) singleNodeUnits(services []*config.Service) (units []int) {
	for _, s := range services {
		if runsOnOneNode(s) && !l.failsOverToReplica(s) {
			units = append(units, l.unitOf[s.Name])
		}
	}
	slices.Sort(units)
	return slices.Compact(units)
}

// preferOneNode asks the solver to put placement units on one node. It leaves out a unit whose fixed port would conflict with another's.
func (l *layout) preferOneNode(units []int) {
	var set, ports []int
	for _, i := range units {
		own := l.units[i].fixedPorts()
		if slices.ContainsFunc(own, func(n int) bool { return slices.Contains(ports, n) }) {
			continue
		}
		set = append(set, i)
		ports = append(ports, own...)
		for k, id := range l.nodes {
			isTaken := func(s *config.Service) bool { return l.describePortHolder(s, fixedPorts(s), id) != "" }
			if len(own) > 0 && slices.ContainsFunc(l.units[i].services, isTaken) {
				l.problem.Items[i].Avoided = append(l.problem.Items[i].Avoided, k)
			}
		}
	}
	if len(set) > 1 {
		l.problem.Together = append(l.problem.Together, set)
	}
}

func (u unit) fixedPorts() (numbers []int) {
	for _, s := range u.services {
		numbers = append(numbers, fixedPorts(s)...)
	}
	return numbers
}

// keepRecoveredApplicationsTogether drops the node preference of a recovered application if the replacement of its former node can take only a part
// of it. Nothing runs yet, so choosing another node moves nothing.
func (l *layout) keepRecoveredApplicationsTogether(units []int) {
	isRecovery := l.in.Prefer != nil && len(l.existing) == 0
	if !isRecovery || len(l.problem.Together) == 0 {
		return
	}
	trial := placement.New(&l.problem)
	trial.Place(units)
	for _, set := range l.problem.Together {
		isTurnedAway := func(i int) bool {
			wasRunning := l.units[i].services[0].Type != types.Job
			return wasRunning && !slices.Equal(trial.Where(i), l.problem.Items[i].Previous)
		}
		hasFiles := func(i int) bool {
			return slices.ContainsFunc(l.units[i].services, func(s *config.Service) bool { return l.in.home(s) != "" })
		}
		if !slices.ContainsFunc(set, isTurnedAway) || slices.ContainsFunc(set, hasFiles) {
			continue
		}
		for _, i := range set {
			l.problem.Items[i].Previous = nil
		}
	}
}
