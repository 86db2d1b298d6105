package state

import (
	"fmt"
	"slices"
	"strings"
)

// An instance follows a dependency if it reaches that by name or by virtual address, wherever it runs. DependsOn names
// one place all the same, so the gates order starts and stops as for any dependent. But the node of that place is not in
// the key: a generation that moves the dependency rewires the follower, which keeps running.

// Rewire gives an instance that stays another Network, or other places of the services that it follows.
type Rewire struct {
	Instance  string   `cbor:"1,keyasint"`
	Network   *Network `cbor:"2,keyasint,omitempty"`
	DependsOn []string `cbor:"3,keyasint,omitempty"`
}

func (t *tx) rewire(all []Rewire) {
	for _, w := range all {
		r, ok := t.s.Instances.Get(w.Instance)
		if !ok || t.s.Version < NetworkVersion {
			continue
		}
		unindexDependents(t.s, r.InstanceSpec)
		r.Network, r.DependsOn = w.Network, w.DependsOn
		indexDependents(t.s, r.InstanceSpec)
		putInstance(t.s, r)
		t.s.Specs = t.s.Specs.Set(r.Key, r.InstanceSpec)
	}
}

// Followed returns the service of an entry of DependsOn, and whether the instance follows it.
func (r InstanceSpec) Followed(on string) (service string, follows bool) {
	if len(r.Follows) == 0 {
		return "", false
	}
	_, service, _, _, _ = SplitPlace(on)
	return service, slices.Contains(r.Follows, service)
}

// FixedDependencies returns what no Rewire changes of DependsOn: the followed places lack their node.
func (r InstanceSpec) FixedDependencies() []string {
	if len(r.Follows) == 0 {
		return r.DependsOn
	}
	fixed := slices.Clone(r.DependsOn)
	for i, on := range fixed {
		if _, follows := r.Followed(on); follows {
			fixed[i] = withoutNode(on)
		}
	}
	return fixed
}

func withoutNode(place string) string {
	system, service, node, _, _ := SplitPlace(place)
	prefix := placesOf(system, service)
	return prefix + strings.TrimPrefix(place, prefix+node)
}

// placesOf returns the prefix of all places of a service.
func placesOf(system, service string) string { return placeMark + system + "/" + service + "/" }

// mustNotReach reports whether r follows the service of d, whose data were migrated or restored since r was made. After a
// take-over it may serve until it is replaced.
func mustNotReach(r, d *Instance) bool {
	return d.Managed && !d.Obsolete && slices.Contains(r.Follows, d.Service) && !WasTakenOver(d.Spec.Timeline) &&
		!slices.Contains(r.FixedDependencies(), withoutNode(d.Place()))
}

// followsOtherData reports whether r must not reach the newest instance of a service that it follows.
func followsOtherData(s *State, r Instance) bool {
	for _, service := range r.Follows {
		for d := range s.refsUnder(r.System + "/" + service + "/") {
			if mustNotReach(&r, d) {
				return true
			}
		}
	}
	return false
}

// noOutdatedFollower holds when nothing is alive that must not reach r. Mostly the stop of r's predecessor has waited for
// that already, but not if the timeline changed during a move.
func noOutdatedFollower(s *State, r Instance) string {
	if !r.Managed || s.Version < NetworkVersion {
		return ""
	}
	for k := range s.Dependents.Prefix(placesOf(r.System, r.Service)) {
		if u := s.Instances.Ref(k[strings.LastIndexByte(k, '|')+1:]); u != nil && u.Phase.Alive() && mustNotReach(u, &r) {
			return fmt.Sprintf("%s uses its earlier data and is %s", u.Service, u.Phase)
		}
	}
	return ""
}

// hasActiveFollower reports whether a client reaches r as soon as r is active.
func hasActiveFollower(s *State, r Instance) bool {
	return slices.ContainsFunc(s.UsersOf(r.InstanceSpec), func(key string) bool {
		u := s.Instances.Ref(key)
		return u != nil && u.Phase == Active && slices.Contains(u.Follows, r.Service)
	})
}

// awaitsMove reports whether a service that r follows has no instance that answers.
func awaitsMove(s *State, r Instance) bool {
	return slices.ContainsFunc(r.Follows, func(service string) bool {
		return !slices.ContainsFunc(s.ServiceInstances(r.System, service), Instance.Answers)
	})
}
