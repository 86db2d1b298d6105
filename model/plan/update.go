package plan

import (
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Defaults for the update block.
const (
	DefaultSteady = 3 * time.Second
	DefaultDrain  = 10 * time.Second // of those with ports
)

// updatesWithoutDowntime reports whether the service's instances can be replaced while it keeps serving.
func updatesWithoutDowntime(s *config.Service) bool {
	return s.Type == types.Process || s.Type == types.Package
}

// asBefore reports whether r equals an instance that was composed by the first release, and if so gives r its key. So an
// upgrade of the cluster restarts nothing.
func (c *composer) asBefore(r *state.InstanceSpec) bool {
	id := ""
	for _, old := range c.existing[serviceOn{r.Service, r.Node}] {
		if old.Update != nil {
			continue
		}
		if id == "" {
			id = instanceID(*r)
		}
		if instanceID(old.InstanceSpec) == id {
			r.Key = old.Key
			return true
		}
	}
	return false
}

// forUpdates prepares r for updates without downtime: it sets floating ports, dependencies by place, and Update.
func (c *composer) forUpdates(s *config.Service, r *state.InstanceSpec, deps []state.InstanceSpec) {
	r.DependsOn = namesOf(deps, func(d state.InstanceSpec) string { return dependsOnEntry(s, d) })
	c.float(s, r)
	u := state.Update{SharesData: sharesDataInUpdates(s, *r)}
	u.Overlaps = u.SharesData || c.writesOnlyUnchangedMounts(s, *r)
	u.StopFirst = s.Update.Order == config.StopFirst || s.Update.Order == "" && len(r.Spec.Launch.Writes()) > 0 && !u.Overlaps
	u.StopFirst = u.StopFirst || r.Spec.Launch.Container.SharesNetwork() || s.Update.Order == "" && usesExclusiveDevice(r.Spec)
	u.NoCompare = s.Update.NoCompare
	if r.Spec.Launch.Container.HasNeighbours { // they may serve its ports, and start only after its trial
		u.NoCompare = true
	}
	if s.Update.AtOnce > 1 {
		u.AtOnce = s.Update.AtOnce
	}
	if len(s.Ports) > 0 || s.Health != nil || s.OnDemand == nil { // otherwise it may exit at once, with its work done
		u.Steady = DefaultSteady
	}
	if d := s.Update.Steady; d != nil {
		u.Steady = *d
	}
	if c.in.Restart.of(*r) && c.in.Restart.Useless || c.isAddedReplica(*r) {
		u.Steady = 0
	}
	r.Update = withStopRule(u, s)
}

// sharesDataInUpdates reports whether the model asks for a container to start beside the old one, although both write to the same volumes.
func sharesDataInUpdates(s *config.Service, r state.InstanceSpec) bool {
	return s.Update.Order == config.StartFirst && s.IsContainer() && s.Exclusive == nil && len(r.Spec.Launch.Writes()) > 0
}

// withStopRule returns u with the service's drain time and lock: the fields of state.StopRule.
func withStopRule(u state.Update, s *config.Service) *state.Update {
	u.Drain = 0
	if d := s.Update.Drain; d != nil {
		u.Drain = *d
	} else if len(s.Ports) > 0 {
		u.Drain = DefaultDrain
	}
	u.Lock, u.Unlock, u.LockFor = s.Update.Lock, s.Update.Unlock, s.Update.LockFor
	return &u
}

// placeOf returns the entry of DependsOn for dependency d. For a process it is the place, because a successor there has the same address.
func placeOf(d state.InstanceSpec) string {
	if d.Spec.Type == types.Process {
		return d.Place()
	}
	return d.Key
}

// float lets a process listen on ports that its node chooses at each start. The program must get all its port numbers
// from the model, unmodified. Otherwise it binds the reserved numbers itself.
func (c *composer) float(s *config.Service, r *state.InstanceSpec) {
	if s.IsContainer() { // behind a gateway, it has all numbers to itself
		r.Spec.Floating = len(s.Ports) > 0 && r.Spec.Launch.Container.HasGateway()
		return
	}
	if len(s.Ports) == 0 || s.Run == nil || slices.ContainsFunc(s.Ports, func(p *config.Port) bool { return p.Bound }) || c.mustBindOwnPorts(*r) {
		return
	}
	sc := c.scope(s, r.Node)
	sc.Index, sc.PortTexts = r.ShownIndex(), map[string]string{}
	for _, p := range s.Ports {
		sc.PortTexts[p.Name] = state.PortPlaceholder(p.Name)
	}
	f := filler{ports: r.Spec.Ports, told: map[string]bool{}}
	for _, p := range s.Ports {
		if p.Handed || p.To != 0 {
			f.told[p.Name] = true
		}
	}
	var command []string
	if s.Run.Command != nil {
		var failed config.Diagnostics
		if command, failed = config.EvalStrings(s.Run.Command, sc); failed.HasErrors() || !f.same(command, r.Spec.Command) {
			return
		}
	}
	env, ok := f.sameMap(s.Run.Env, sc, r.Spec.Env)
	if !ok {
		return
	}
	files, ok := f.sameMap(s.Run.Files, sc, r.Spec.Files)
	if !ok {
		return
	}
	if len(f.told) < len(s.Ports) {
		return
	}
	if h := r.Spec.Health; h != nil && len(h.Command) > 0 {
		ask, failed := config.EvalStrings(s.Health.Command, sc)
		if failed.HasErrors() || !f.same(ask, h.Command) {
			return
		}
		with := *h
		with.Command = ask
		r.Spec.Health = &with
	}
	r.Spec.Command, r.Spec.Floating = command, true
	if len(env) > 0 {
		r.Spec.Env = env
	}
	if len(files) > 0 {
		r.Spec.Files = files
	}
}

// filler checks that texts with placeholders become what the model says once the numbers are filled in.
type filler struct {
	ports map[string]int
	told  map[string]bool // the ports whose placeholders were seen
}

// same reports whether texts give wanted once the ports are filled in. It updates texts in place: see fits.
func (f *filler) same(texts, wanted []string) bool {
	if len(texts) != len(wanted) {
		return false
	}
	for i := range texts {
		text, ok := f.fits(texts[i], wanted[i])
		if !ok {
			return false
		}
		texts[i] = text
	}
	return true
}

// sameMap evaluates a map with placeholders, and checks its texts.
func (f *filler) sameMap(e hcl.Expression, sc config.Scope, wanted map[string]string) (map[string]string, bool) {
	if e == nil {
		return nil, true
	}
	texts, failed := config.EvalStringMap(e, sc)
	if failed.HasErrors() || len(texts) != len(wanted) {
		return nil, false
	}
	for _, k := range state.SortedKeys(texts) {
		text, ok := f.fits(texts[k], wanted[k])
		if !ok {
			return nil, false
		}
		texts[k] = text
	}
	return texts, true
}

// fits returns the form of text that gives wanted once the ports are filled in. In JSON that may be the placeholder without its quotes.
func (f *filler) fits(text, wanted string) (string, bool) {
	if text == wanted {
		return text, true
	}
	bare, ports := text, map[string]int{} // only those in the text: a service may have thousands
	for _, rest := range strings.Split(text, strings.TrimSuffix(state.PortPlaceholder(""), "}"))[1:] {
		name, _, closed := strings.Cut(rest, "}")
		if n, known := f.ports[name]; known && closed {
			ports[name], f.told[name] = n, true
		}
	}
	for name := range ports {
		mark := state.PortPlaceholder(name)
		bare = strings.ReplaceAll(bare, `"`+mark+`"`, mark)
	}
	for _, t := range []string{text, bare} {
		if state.FillPorts(t, ports) == wanted {
			return t, true
		}
	}
	return "", false
}
