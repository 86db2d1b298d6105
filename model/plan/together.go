package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/placement"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Each node with data that cannot fail over is one more way for their application to be down. So those data and their
// users prefer one node. That decides only where a service goes that needs a node: it moves none.

// maxTogether is how many units of a model one machine is trusted to carry. A Compose project was written for one.
const maxTogether = 32

// poseApplications says which units should share a node.
func (l *layout) poseApplications() {
	if l.in.State.Version < state.ApplicationVersion || l.in.Model.Distribution.HasStrategy {
		return
	}
	if !slices.ContainsFunc(l.services, l.cannotFailOver) {
		return
	}
	if l.isComposeProject() { // its containers find each other without depends_on
		l.poseTogether(l.singleUnits(l.services))
		return
	}
	for _, services := range l.dataWithUsers() {
		if units := l.singleUnits(services); len(units) <= maxTogether {
			l.poseTogether(units)
		}
	}
}

func (c *composer) isComposeProject() bool {
	return slices.ContainsFunc(c.services, func(s *config.Service) bool { return s.Range.Filename == composeModel })
}

// cannotFailOver reports whether a service has data that wait for a dead node, or go back in time.
func (c *composer) cannotFailOver(s *config.Service) bool {
	writesPath := slices.ContainsFunc(localMounts(s), func(m rights.Mount) bool { return !m.ReadOnly })
	return hasOneNode(s) && (isManaged(s) || writesPath) && !c.failsOver(s)
}

// failsOver reports whether a service is a server whose replica takes its place, or a database in one.
func (c *composer) failsOver(s *config.Service) bool {
	if server := c.named[s.Container]; server != nil {
		s = server
	}
	return s.State != nil && s.State.FailsOver()
}

func hasOneNode(s *config.Service) bool { return s.Instances == 1 && !s.All }

// dataWithUsers returns, for each application of a model, the data that cannot fail over and all that needs them.
func (c *composer) dataWithUsers() (applications [][]*config.Service) {
	data := slices.DeleteFunc(slices.Clone(c.services), func(s *config.Service) bool { return !c.cannotFailOver(s) })
	needsData := map[string]bool{}
	reachable(data, needsData, func(s *config.Service) []*config.Service { return c.usersOf(s.Name) })
	joined := func(s *config.Service) []*config.Service {
		next := slices.Concat(c.usersOf(s.Name), c.placedWith(s))
		for _, name := range linked(s) {
			if needsData[name] {
				next = append(next, c.named[name])
			}
		}
		return next
	}
	seen := map[string]bool{}
	for _, s := range data {
		if !seen[s.Name] {
			applications = append(applications, reachable([]*config.Service{s}, seen, joined))
		}
	}
	return applications
}

// reachable returns the services that next leads to, with those it starts from. It skips the seen ones, and adds to them.
func reachable(from []*config.Service, seen map[string]bool, next func(*config.Service) []*config.Service) (found []*config.Service) {
	for open := slices.Clone(from); len(open) > 0; open = open[1:] {
		if s := open[0]; !seen[s.Name] {
			seen[s.Name] = true
			found = append(found, s)
			open = append(open, next(s)...)
		}
	}
	return found
}

// singleUnits returns the units of services, but for those that are on several nodes by instances or replicas.
func (l *layout) singleUnits(services []*config.Service) (units []int) {
	for _, s := range services {
		if hasOneNode(s) && !l.failsOver(s) {
			units = append(units, l.unitOf[s.Name])
		}
	}
	slices.Sort(units)
	return slices.Compact(units)
}

// poseTogether asks for one node, unless that would make two services want one fixed port there.
func (l *layout) poseTogether(units []int) {
	var set, ports []int
	for _, i := range units {
		own := l.units[i].fixedPorts()
		if slices.ContainsFunc(own, func(n int) bool { return slices.Contains(ports, n) }) {
			continue
		}
		set = append(set, i)
		ports = append(ports, own...)
		for k, id := range l.nodes {
			isTaken := func(s *config.Service) bool { return l.takenPort(s, fixedPorts(s), id) != "" }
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

// reuniteRecovered forgets the former node of an application that comes from a backup, if that node's heir takes only a
// part of it. Nothing runs yet, so another node costs no move.
func (l *layout) reuniteRecovered(units []int) {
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
