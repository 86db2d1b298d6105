package config

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A job runs to completion once in each deployment, and services that need it wait for that. It has no address and no
// outputs, so every link to a job becomes an activates_after.

// orderJobs checks jobs, and gives the services that wait for one the link to it.
func (p *parser) orderJobs() {
	for _, name := range state.SortedKeys(p.services) {
		d := p.services[name]
		switch {
		case d.Type == types.Job:
			p.checkJob(d)
		case len(d.before) > 0 && !d.badType:
			p.rep.fail(d.before[0].at, `Give the service type = "job", or write activates_after in the other service instead.`, "service %q has the attribute before, which is only for jobs", d.Name)
		}
	}
	for _, name := range state.SortedKeys(p.services) {
		p.services[name].waitForJobs(p.services)
	}
}

func (p *parser) checkJob(d *serviceDecl) {
	switch {
	case d.All || d.Instances > 1:
		p.rep.fail(d.instancesAt, "Remove instances.", "job %q has more than one instance, but a job runs only once", d.Name)
	case d.State != nil && d.State.Managed:
		p.rep.fail(d.stateAt, "Keep the data in a separate service, and make the job depend on that service.", "job %q has managed state, which a job cannot have", d.Name)
	}
	for _, s := range d.before {
		target := p.services[s.text]
		if target == nil {
			others := slices.DeleteFunc(p.serviceNames(), func(name string) bool { return name == d.Name })
			p.rep.fail(s.at, suggest.WayOut(s.text, others, "Remove the name from before."), "there is no service %q", s.text)
			continue
		}
		target.links = append(target.links, link{relation: "activates_after", alias: located{d.Name, s.at}, target: located{d.Name, s.at}})
		target.ActivatesAfter = append(target.ActivatesAfter, d.Name)
	}
}

// waitForJobs turns dependencies on jobs into an order.
func (d *serviceDecl) waitForJobs(services map[string]*serviceDecl) {
	for i, l := range d.links {
		if target := services[l.target.text]; target != nil && target.Type == types.Job && l.relation != "activates_after" {
			d.links[i].relation = "activates_after"
			delete(d.DependsOn, l.alias.text)
			delete(d.ConnectsTo, l.alias.text)
			d.ActivatesAfter = append(d.ActivatesAfter, l.target.text)
		}
	}
	slices.Sort(d.ActivatesAfter)
	d.ActivatesAfter = slices.Compact(d.ActivatesAfter)
}
