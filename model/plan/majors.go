package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// majorVersions has the major version of a database server's data, and the version that the server should run. 0 means none or unknown.
type majorVersions struct{ data, wanted int }

// chooseServerMajorVersions decides the major version of each database server. An upgrade begins a new data timeline, as a new schema does.
func (c *composer) chooseServerMajorVersions() {
	c.versions = map[string]majorVersions{}
	for _, s := range c.services {
		if !types.Of(s.Type).HasMajor() {
			continue
		}
		v := majorVersions{data: c.in.dataMajorVersion(s)}
		switch v.wanted = max(s.Version, v.data); {
		case s.Version == 0 && slices.ContainsFunc(c.nodes, func(id string) bool { return c.hasCustomServerPrograms(s, id) }):
			v.wanted = query.MajorVersion(query.NewestInstance(c.in.State, c.in.custodyKeyOf(s)))
		case v.wanted == 0:
			v.wanted = cmp.Or(query.MajorVersion(query.NewestInstance(c.in.State, c.in.custodyKeyOf(s))), c.newestCommonPostgresVersion(s))
		case s.Version == 0 || v.data == 0 || s.Version == v.data:
		case s.Version > v.data:
			c.planMajorUpgrade(s, v)
		case c.in.Adapt:
			c.warn("%s stays at PostgreSQL %d, the version of its data; isonomia rollback --with-state restores the data of version %d", s.Name, v.data, s.Version)
		default:
			c.fail(s.Range, fmt.Sprintf("the data of service %q was written by PostgreSQL %d, which version %d cannot read", s.Name, v.data, s.Version),
				fmt.Sprintf("%s%d, or restore the data from before the upgrade: isonomia rollback --with-state.", c.inLanguage("Use an image of PostgreSQL ", "Set version = "), v.data))
		}
		c.versions[s.Name] = v
	}
}

func (c *composer) planMajorUpgrade(s *config.Service, v majorVersions) {
	c.note("%s is upgraded from PostgreSQL %d to %d: its clients are stopped until all data has been dumped and loaded again", s.Name, v.data, v.wanted)
	held := c.in.State.Custody.At(c.in.custodyKeyOf(s))
	if !held.TakingOver() && !slices.ContainsFunc(c.in.Returns, func(r state.Return) bool { return r.Service == s.Name }) {
		c.in.Returns = append(slices.Clip(c.in.Returns), state.Return{Service: s.Name, Container: s.Type, Stays: true,
			Timeline: state.SchemaTimeline(c.in.State.Systems.At(c.in.System).Generation + 1)})
	}
}

// dataMajorVersion returns the major version of a server's data, after any planned restore. All data on one timeline has the same version.
func (in Compose) dataMajorVersion(s *config.Service) int {
	key, timeline := in.custodyKeyOf(s), in.timeline(s.Name, s.Type)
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
		return r.Service == s.Name && r.Spec.Timeline == timeline && query.MajorVersion(r) != 0
	}
	now := query.NewestInstance(in.State, key)
	if tells(now) {
		return query.MajorVersion(now)
	}
	if snap, loads := in.State.SnapshotByID(key, cmp.Or(held.Wanted, held.Snapshot)); loads {
		if snap.Server != "" {
			return types.MajorVersion(snap.Server)
		}
		timeline = snap.Timeline
	}
	for g, kept := in.State.Generation(in.System, in.State.Systems.At(in.System).Generation); kept; g, kept = in.State.Generation(in.System, g.Number-1) {
		if i := slices.IndexFunc(g.Gone, func(k string) bool { return tells(in.State.Specs.At(k)) }); i >= 0 {
			return query.MajorVersion(in.State.Specs.At(g.Gone[i]))
		}
	}
	snap, _ := in.State.NewestOwn(key, func(x state.Snapshot) bool { return x.Timeline == timeline })
	return cmp.Or(types.MajorVersion(snap.Server), query.MajorVersion(now))
}

// newestCommonPostgresVersion returns the newest PostgreSQL version that enough nodes have for a new server and its replicas, or else the version that the
// most nodes have.
func (c *composer) newestCommonPostgresVersion(s *config.Service) (best int) {
	nodes, forPrimary := map[int]int{}, map[int]bool{}
	excluded, pins := c.nodeExclusionReasons(s), c.pinnedNodes(s)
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

// hasCustomServerPrograms reports whether a server's programs come from an image or from a path in the model. Nodes report no versions for those.
func (c *composer) hasCustomServerPrograms(s *config.Service, id string) bool {
	name := types.PostgreSQLPrograms.String()
	return s.IsImageServer() || s.Settings[name] != nil || c.info[id].Containers[s.Type][name].Text != ""
}

func findPostgresInstallation(n state.Node, major int) (types.Installation, bool) {
	for _, x := range types.Installations(n.Attributes) {
		if x.Major == major {
			return x, true
		}
	}
	return types.Installation{}, false
}

// whyNodeCannotRunPrimary returns why a node's installed programs cannot run a server's primary, or "". An automatic repair never moves a server off
// its node for this reason.
func (c *composer) whyNodeCannotRunPrimary(s *config.Service, id string) string {
	v, isServer := c.versions[s.Name]
	if !isServer || c.in.Adapt && c.in.isThere(s, id) {
		return ""
	}
	source := ""
	if c.in.State.Custody.Has(c.in.custodyKeyOf(s)) {
		source = cmp.Or(c.in.home(s), query.NewestInstance(c.in.State, c.in.custodyKeyOf(s)).Node)
	}
	return c.whyDataIncompatibleWithNode(s, v, source, id)
}

func architectureMismatch(n, source state.Node) string {
	if has, needed := n.Attributes[state.AttrArch], source.Attributes[state.AttrArch]; areKnownAndDifferent(has, needed) {
		return fmt.Sprintf("the node has the CPU architecture %s, but the data was written on %s", has, needed)
	}
	return ""
}

// whyDataIncompatibleWithNode returns why the node id cannot use the files that a server writes on the node source, or "" if it can.
func (c *composer) whyDataIncompatibleWithNode(s *config.Service, v majorVersions, source, id string) string {
	from, n := c.in.State.Nodes.At(source), c.in.State.Nodes.At(id)
	if s.IsMirror() {
		return c.whyNodesCannotShareMirror(s, source, id)
	}
	if why := architectureMismatch(n, from); why != "" {
		return why
	}
	if c.hasCustomServerPrograms(s, id) {
		return ""
	}
	var all []string
	for _, x := range types.Installations(n.Attributes) {
		all = append(all, strconv.Itoa(x.Major))
	}
	has := "the node has PostgreSQL " + strings.Join(all, " and ")
	own, runs := findPostgresInstallation(n, v.wanted)
	_, reads := findPostgresInstallation(n, v.data)
	theirs, _ := findPostgresInstallation(from, v.wanted)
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
		return c.collationMismatch(s, source, id, own, theirs)
	}
	return ""
}

func areKnownAndDifferent(a, b string) bool { return a != b && a != "" && b != "" }

// missingExtensions returns the PostgreSQL extensions that the node source has and the node id lacks, whether or not the data uses them.
func missingExtensions(s *state.State, major int, source, id string) []string {
	theirs, _ := findPostgresInstallation(s.Nodes.At(source), major)
	own, _ := findPostgresInstallation(s.Nodes.At(id), major)
	return slices.DeleteFunc(theirs.Extensions, func(name string) bool { return slices.Contains(own.Extensions, name) })
}
