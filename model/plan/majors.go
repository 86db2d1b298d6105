package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// majors has the major version of a server's data, and the one that it is to run. 0 means none or unknown.
type majors struct{ data, wanted int }

func majorOf(r state.InstanceSpec) int {
	typ := types.Of(r.Spec.Type)
	if !typ.HasMajor() {
		return 0
	}
	v, _ := strconv.Atoi(typ.Major.In(r.Spec.Settings))
	return v
}

// chooseVersions decides the major version of each server. A raised one begins a timeline, as a new schema does.
func (c *composer) chooseVersions() {
	c.versions = map[string]majors{}
	for _, s := range c.services {
		if !types.Of(s.Type).HasMajor() {
			continue
		}
		v := majors{data: c.in.dataVersion(s)}
		switch v.wanted = max(s.Version, v.data); {
		case s.Version == 0 && slices.ContainsFunc(c.nodes, func(id string) bool { return c.namesPrograms(s, id) }):
			v.wanted = majorOf(newestOf(c.in.State, c.in.component(s)))
		case v.wanted == 0:
			v.wanted = cmp.Or(majorOf(newestOf(c.in.State, c.in.component(s))), c.newestCommonVersion(s))
		case s.Version == 0 || v.data == 0 || s.Version == v.data:
		case s.Version > v.data:
			c.upgrade(s, v)
		case c.in.Adapt:
			c.warn("%s stays at PostgreSQL %d, the version of its data; isonomia rollback --with-state restores the data of version %d", s.Name, v.data, s.Version)
		default:
			c.fail(s.Range, fmt.Sprintf("the data of service %q was written by PostgreSQL %d, which version %d cannot read", s.Name, v.data, s.Version),
				fmt.Sprintf("Set version = %d, or restore the data from before the upgrade: isonomia rollback --with-state.", v.data))
		}
		c.versions[s.Name] = v
	}
}

func (c *composer) upgrade(s *config.Service, v majors) {
	c.warn("%s is upgraded from PostgreSQL %d to %d: its clients are stopped until all data has been dumped and loaded again", s.Name, v.data, v.wanted)
	held := c.in.State.Custody.At(c.in.component(s))
	if !held.TakingOver() && !slices.ContainsFunc(c.in.Returns, func(r state.Return) bool { return r.Service == s.Name }) {
		c.in.Returns = append(slices.Clip(c.in.Returns), state.Return{Service: s.Name, Container: s.Type, Stays: true,
			Timeline: state.SchemaTimeline(c.in.State.Systems.At(c.in.System).Generation + 1)})
	}
}

// newestOf returns the instance of a component in the newest generation, or the zero value.
func newestOf(s *state.State, component string) state.InstanceSpec {
	system, service, container := state.SplitCustodyKey(component)
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Container == container {
			return r.InstanceSpec
		}
	}
	return state.InstanceSpec{}
}

// dataVersion returns the major version that a server's data have, or are about to get. A timeline has only one.
func (in Compose) dataVersion(s *config.Service) int {
	key, timeline := in.component(s), in.timeline(s.Name, s.Type)
	held, exists := in.State.Custody.Get(key)
	for _, r := range in.Returns {
		if r.Service == s.Name {
			held, exists = state.Returned(held, r), true
		}
	}
	if !exists {
		return 0
	}
	tells := func(r state.InstanceSpec) bool {
		return r.Service == s.Name && r.Spec.Timeline == timeline && majorOf(r) != 0
	}
	now := newestOf(in.State, key)
	if tells(now) {
		return majorOf(now)
	}
	if snap, loads := in.State.SnapshotByID(key, cmp.Or(held.Wanted, held.Snapshot)); loads {
		if snap.Server != "" {
			return types.MajorVersion(snap.Server)
		}
		timeline = snap.Timeline
	}
	for g, kept := in.State.Generation(in.System, in.State.Systems.At(in.System).Generation); kept; g, kept = in.State.Generation(in.System, g.Number-1) {
		if i := slices.IndexFunc(g.Gone, func(k string) bool { return tells(in.State.Specs.At(k)) }); i >= 0 {
			return majorOf(in.State.Specs.At(g.Gone[i]))
		}
	}
	snap, _ := in.State.NewestOwn(key, func(x state.Snapshot) bool { return x.Timeline == timeline })
	return cmp.Or(types.MajorVersion(snap.Server), majorOf(now))
}

// newestCommonVersion returns the newest version that enough nodes have for a new server and its replicas, or else the most.
func (c *composer) newestCommonVersion(s *config.Service) (best int) {
	nodes, forPrimary := map[int]int{}, map[int]bool{}
	excluded, pins := c.exclusions(s), c.pinnedNodes(s)
	for _, id := range c.nodes {
		if n := c.in.State.Nodes.At(id); n.Takes() && excluded[id] == "" {
			for _, x := range types.Installations(n.Attributes) {
				nodes[x.Major] = min(nodes[x.Major]+1, 1+s.State.Replicas)
				forPrimary[x.Major] = forPrimary[x.Major] || pins == nil || slices.Contains(pins, id)
			}
		}
	}
	for v, n := range nodes {
		if forPrimary[v] && v >= types.OldestPostgreSQL && cmp.Or(n-nodes[best], v-best) > 0 {
			best = v
		}
	}
	return best
}

// namesPrograms reports whether the model says where a server's programs are on a node. The node announces nothing of those.
func (c *composer) namesPrograms(s *config.Service, id string) bool {
	name := types.PostgreSQLPrograms.String()
	return s.IsImageServer() || s.Settings[name] != nil || c.info[id].Containers[s.Type][name].Text != ""
}

func installation(n state.Node, major int) (types.Installation, bool) {
	for _, x := range types.Installations(n.Attributes) {
		if x.Major == major {
			return x, true
		}
	}
	return types.Installation{}, false
}

// cannotBePrimary returns why a node's programs do not suit a server; "" if they do. No adaptation takes it off its node for that.
func (c *composer) cannotBePrimary(s *config.Service, id string) string {
	v, isServer := c.versions[s.Name]
	if !isServer || c.in.Adapt && c.in.isThere(s, id) {
		return ""
	}
	source := ""
	if c.in.State.Custody.Has(c.in.component(s)) {
		source = cmp.Or(c.in.home(s), newestOf(c.in.State, c.in.component(s)).Node)
	}
	return c.cannotRead(s, v, source, id)
}

func differsInArchitecture(n, source state.Node) string {
	if has, needed := n.Attributes[state.AttrArch], source.Attributes[state.AttrArch]; differ(has, needed) {
		return fmt.Sprintf("the node has the CPU architecture %s, but the data was written on %s", has, needed)
	}
	return ""
}

// cannotRead returns why a node cannot work on the files that a server writes on the node source; "" if it can.
func (c *composer) cannotRead(s *config.Service, v majors, source, id string) string {
	from, n := c.in.State.Nodes.At(source), c.in.State.Nodes.At(id)
	if s.IsMirror() {
		return c.cannotPair(s, source, id)
	}
	if why := differsInArchitecture(n, from); why != "" {
		return why
	}
	if c.namesPrograms(s, id) {
		return ""
	}
	var all []string
	for _, x := range types.Installations(n.Attributes) {
		all = append(all, strconv.Itoa(x.Major))
	}
	has := "the node has PostgreSQL " + strings.Join(all, " and ")
	own, runs := installation(n, v.wanted)
	_, reads := installation(n, v.data)
	theirs, _ := installation(from, v.wanted)
	install := ""
	if v.wanted != 0 {
		install = fmt.Sprintf(": install PostgreSQL %d there", v.wanted)
	}
	switch {
	case len(all) == 0:
		return "the node has no PostgreSQL server installed" + install
	case v.wanted == 0 && types.Installations(n.Attributes)[len(all)-1].Major < types.OldestPostgreSQL:
		return fmt.Sprintf("%s, but version %d or later is needed", has, types.OldestPostgreSQL)
	case v.wanted == 0:
	case v.data == 0 && !runs:
		return fmt.Sprintf("%s, not %d", has, v.wanted)
	case v.data == v.wanted && !runs:
		return fmt.Sprintf("%s, but the data needs version %d", has, v.data) + install
	case v.data != 0 && (!runs || !reads):
		return fmt.Sprintf("%s, but the upgrade needs both versions %d and %d", has, v.data, v.wanted)
	default:
		return c.sortsOtherwise(s, source, id, own, theirs)
	}
	return ""
}

// differ reports whether two facts of nodes are known, and are not the same.
func differ(a, b string) bool { return a != b && a != "" && b != "" }

// missingExtensions returns the extensions that the node source has and another lacks. Whether the data use them is not known here.
func missingExtensions(s *state.State, major int, source, id string) []string {
	theirs, _ := installation(s.Nodes.At(source), major)
	own, _ := installation(s.Nodes.At(id), major)
	return slices.DeleteFunc(theirs.Extensions, func(name string) bool { return slices.Contains(own.Extensions, name) })
}

// upgradedSince returns the components of the servers whose major version is no longer that of their instance among keys.
func upgradedSince(s *state.State, keys []string) map[string]bool {
	upgraded := map[string]bool{}
	for _, k := range keys {
		if r := s.Specs.At(k); majorOf(r) != 0 && majorOf(newestOf(s, r.CustodyKey())) > majorOf(r) {
			upgraded[r.CustodyKey()] = true
		}
	}
	return upgraded
}
