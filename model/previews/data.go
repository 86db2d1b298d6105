package previews

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Method is how a copy gets the data of one of its source's volumes.
type Method string

// The methods.
const (
	LeftEmpty Method = "empty"
	AsFiles   Method = "files"
	// AsAnonymisedFiles takes the files as the anonymiser has left them.
	AsAnonymisedFiles Method = "anonymised files"
	// AsDump loads a dump into a new database of the copy, because the source's files also hold deleted rows, and the hashes of its passwords.
	AsDump Method = "dump"
	// WithOwnLogins takes the files of a PostgreSQL server, and gives it the logins of a new database of the copy. That is much faster than a dump.
	WithOwnLogins Method = "files with own logins"
)

// Database is a recognised database server.
type Database struct {
	Service string       `json:"service"`
	Engine  state.Engine `json:"engine"`
}

// Part is one volume of the source, or the anonymous volumes of one of its services.
type Part struct {
	Name     string // of the volume, or of that service
	Holder   state.Instance
	Method   Method
	Database Database // the server whose files are in it, if any
	Why      string   // it is left empty
	IsQueue  bool
	// MayBeCode says that it is a mounted path of the project for which the model chooses nothing, and to which no container is known to have written.
	MayBeCode bool
}

// Plan says how the data of a source is copied. Only the source's own deployment decides that, never the files of the copy.
type Plan struct {
	Parts []Part
	// Commands are those that anonymise, by the service in whose container each runs.
	Commands map[string][]string

	source    *state.State
	anonymise []state.InstanceSpec // in the order of their names
}

// Stores returns the instances that hold the data of a system.
func Stores(s *state.State, system string) []state.Instance {
	return query.StoresOf(s, system, "")
}

// queueImages are message brokers beside Redis. A copy that got their data would carry out production's tasks once more.
var queueImages = []string{"rabbitmq", "lavinmq", "nats", "kafka", "cp-kafka", "redpanda", "activemq-classic", "activemq-artemis", "beanstalkd", "keydb", "dragonfly"}

// PlanCopy plans the copy of a deployed system, whose model is m. databases has the servers that use each of Stores, by its instance key.
func PlanCopy(s *state.State, system string, m *config.Model, databases map[string][]Database) (Plan, error) {
	p := Plan{source: s, Commands: map[string][]string{}}
	for _, svc := range m.Services {
		if len(svc.Anonymise) == 0 {
			continue
		}
		r, deployed := query.WantedInstance(s, system, svc.Name)
		if !deployed {
			return p, fmt.Errorf("the service %s, which anonymises the copies of %s, is not deployed", svc.Name, system)
		}
		p.Commands[svc.Name], p.anonymise = svc.Anonymise, append(p.anonymise, r)
	}
	for _, r := range Stores(s, system) {
		part := Part{Name: cmp.Or(r.DataVolume(), r.Service), Holder: r}
		if r.IsImageServer() {
			part.Database = Database{r.Service, state.EnginePostgreSQL}
		} else if found := databases[r.Key]; len(found) > 1 {
			return p, fmt.Errorf("%s and %s keep their databases in one volume, and so cannot be copied: give each its own", found[0].Service, found[1].Service)
		} else if len(found) == 1 {
			part.Database = found[0]
		}
		choice := cmp.Or(m.Service(part.Name), m.Service(r.Service), &config.Service{}).InPreviews
		if part.Database.Engine == state.EngineRedis && choice == config.CopiedUnchanged && p.Commands[part.Database.Service] != nil {
			return p, fmt.Errorf("%s cannot both anonymise its data, and have it copied unchanged", part.Database.Service)
		}
		part.MayBeCode = choice == "" && part.Database.Service == "" && s.IsUnchangedMount(r.CustodyKey())
		part.IsQueue = part.Database.Engine == state.EngineRedis || p.isQueue(r)
		part.Method, part.Why = p.methodFor(part, choice)
		p.Parts = append(p.Parts, part)
	}
	return p, nil
}

func (p Plan) methodFor(part Part, choice config.InPreviews) (_ Method, whyEmpty string) {
	isChosen, isAnonymised := choice == config.CopiedUnchanged, len(p.anonymise) > 0
	isSQL := part.Database.Engine == state.EnginePostgreSQL || part.Database.Engine == state.EngineMySQL
	switch {
	case choice == config.LeftEmpty:
		return LeftEmpty, "in_previews says so"
	case isSQL && !isAnonymised && part.Database.Engine == state.EnginePostgreSQL:
		return WithOwnLogins, ""
	case isSQL && (!isAnonymised || isChosen || slices.ContainsFunc(p.needs(p.anonymise), isService(part.Database.Service))):
		return AsDump, ""
	case isSQL:
		return LeftEmpty, "the anonymiser does not depend on " + part.Database.Service
	case isChosen:
		return AsFiles, ""
	case part.IsQueue:
		return LeftEmpty, "it may have queued tasks and sessions"
	case !isAnonymised:
		return AsFiles, ""
	case slices.ContainsFunc(p.anonymise, func(r state.InstanceSpec) bool { return p.writesAllOf(r, part.Holder.InstanceSpec) }):
		return AsAnonymisedFiles, ""
	}
	return LeftEmpty, "the anonymiser cannot write to all of it"
}

func (p Plan) writesAllOf(r, store state.InstanceSpec) bool {
	binds := slices.Concat(r.Spec.Launch.Binds.List(), query.HostPathMounts(p.source, r))
	isOneFile := strings.HasPrefix(store.Service, "file-") || strings.HasPrefix(store.Service, "hostfile-") // as a Compose project names such volumes
	return r.Service == store.Service || slices.ContainsFunc(binds, func(b state.Bind) bool {
		return b.Shared == store.Service && !b.ReadOnly && (b.Subpath == "" || isOneFile)
	})
}

func (p Plan) isQueue(store state.Instance) bool {
	in, _ := p.source.Intent(store.System, p.source.Systems.At(store.System).Intent)
	for r := range p.source.SystemRefs(store.System) {
		image, _, _ := strings.Cut(in.Source.Images[r.Service].Name, "@")
		image, _, _ = strings.Cut(path.Base(image), ":")
		if (r.Service == store.Service || r.WritesTo(store.InstanceSpec)) && slices.Contains(queueImages, image) {
			return true
		}
	}
	return false
}

func isService(name string) func(state.InstanceSpec) bool {
	return func(r state.InstanceSpec) bool { return r.Service == name }
}

// needs returns one instance of each of the services and of all that they depend on, dependencies first. Of jobs, it has only the given ones,
// because the data has the results of the others.
func (p Plan) needs(services []state.InstanceSpec) (all []state.InstanceSpec) {
	seen := map[string]bool{}
	var visit func(r state.InstanceSpec)
	visit = func(r state.InstanceSpec) {
		if seen[r.Service] || r.IsMirror() {
			return
		}
		seen[r.Service] = true
		for _, on := range r.DependsOn {
			if d, ok := p.source.Dependency(on); ok {
				visit(d.InstanceSpec)
			}
		}
		if r.Spec.Type != types.Job || slices.ContainsFunc(services, isService(r.Service)) {
			all = append(all, r)
		}
	}
	for _, r := range services {
		visit(r)
	}
	return all
}

// Sandboxed returns the instances of the source that must run so that the wanted parts can be copied, dependencies first.
func (p Plan) Sandboxed(wanted []Part) []state.InstanceSpec {
	var all []state.InstanceSpec
	if slices.ContainsFunc(wanted, func(part Part) bool { return part.Method == AsDump || part.Method == AsAnonymisedFiles }) {
		all = p.needs(p.anonymise)
	}
	for _, part := range wanted {
		if part.Method != AsDump && part.Method != WithOwnLogins {
			continue
		}
		server, _ := query.WantedInstance(p.source, part.Holder.System, part.Database.Service)
		for _, r := range query.WithVolumes(p.source, server) {
			if !r.IsMirror() && !slices.ContainsFunc(all, isService(r.Service)) {
				all = append(all, r)
			}
		}
	}
	return all
}

// Needed returns the parts whose snapshots a copy of the wanted ones needs. The anonymiser gets the same data whatever is wanted, or a caller
// could keep it from seeing the rows that tell it which files to delete.
func (p Plan) Needed(wanted []Part) []Part {
	sandboxed := p.Sandboxed(wanted)
	return slices.DeleteFunc(slices.Clone(p.Parts), func(part Part) bool {
		isWanted := slices.ContainsFunc(wanted, func(w Part) bool { return w.Name == part.Name })
		return !isWanted && (part.IsQueue || !slices.ContainsFunc(sandboxed, isService(part.Holder.Service)))
	})
}

// Prerequisites returns the services that must run before r does.
func (p Plan) Prerequisites(r state.InstanceSpec) (services []string) {
	for _, other := range p.needs([]state.InstanceSpec{r}) {
		if other.Service != r.Service {
			services = append(services, other.Service)
		}
	}
	return services
}

// WhySnapshot is the reason of the snapshots that are taken of a source for its copies.
const WhySnapshot = "for a preview"

// SnapshotGroup returns the group that saves the parts at one moment. Its snapshots push out none that a user has taken or scheduled.
func SnapshotGroup(s *state.State, parts []Part, now time.Time) ([]snapshots.CutPart, error) {
	var services []string
	for _, part := range parts[1:] {
		services = append(services, part.Holder.Service)
	}
	group := snapshots.AskedCut(s, parts[0].Holder, services, now)
	for _, part := range parts {
		i := slices.IndexFunc(group, func(x snapshots.CutPart) bool { return x.Key == part.Holder.Key })
		if i < 0 {
			return nil, fmt.Errorf("%s cannot be saved at the same moment as %s, because one of them is not running", part.Name, parts[0].Name)
		}
		if group[i].Kind = state.SnapshotIncidental; snapshots.IsArchiving(part.Holder) {
			group[i].Kind = state.SnapshotRoutine
		}
	}
	return group, nil
}

// SpentSnapshots returns the keys of the snapshots that were taken only for earlier copies. Many copies would otherwise push out the snapshots
// before restores and updates. The newest two of each volume stay, because the second node may not have the newest yet.
func SpentSnapshots(s *state.State, system string) (keys []string) {
	const kept = 2
	for _, r := range Stores(s, system) {
		all := slices.DeleteFunc(slices.Clone(s.ComponentSnapshots(r.CustodyKey())), func(x state.Snapshot) bool {
			return x.Why != WhySnapshot || x.Kind() != state.SnapshotIncidental || x.Before > 0 || x.IsChain()
		})
		for _, x := range all[:max(len(all)-kept, 0)] {
			keys = append(keys, x.Key())
		}
	}
	return keys
}
