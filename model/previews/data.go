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
	"github.com/isonomia-mesh/isonomia/model/rights"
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
	// AsSQLite takes only the SQLite databases that the anonymiser has opened, rewritten without their old rows.
	AsSQLite Method = "SQLite databases"
	// AsNewDatabase takes none of the source's files. The copy's own database may put files there, such as its WAL, when it loads its dump.
	AsNewDatabase Method = "files of the new database"
	// AsDump loads a dump into a new database of the copy, because the source's files also hold deleted rows, and the hashes of its passwords.
	AsDump Method = "dump"
	// WithOwnLogins takes the files of a PostgreSQL server, and gives it the logins of a new database of the copy. That is much faster than a dump.
	WithOwnLogins Method = "files with own logins"
)

// Database is a recognised database server, or else the files of a database.
type Database struct {
	Service string       `json:"service"`
	Engine  state.Engine `json:"engine"`
	FilesOf string       `json:"files_of,omitempty"` // the name of the product, if only its files were found
}

func (db Database) isSQL() bool {
	return db.Engine == state.EnginePostgreSQL || db.Engine == state.EngineMySQL
}

// Part is one volume of the source, or the anonymous volumes of one of its services.
type Part struct {
	Name     string // of the volume, or of that service
	Holder   state.Instance
	Method   Method
	Database Database // the server whose data directory seems to be in it, if any
	// Servers are the SQL servers that can write to it. Only a running server knows where its files are.
	Servers []Database
	Why     string // what it does not get, or gets that may surprise, and how to change that
	Refusal string // why a copy that wants it cannot be made
	IsQueue bool
}

func (part Part) hasUnrecognisedDatabase() bool {
	return part.Database.FilesOf != "" && len(part.Servers) == 0
}

// IsFromSandbox reports whether a copy gets files of the part that come out of the source's sandbox.
func (part Part) IsFromSandbox() bool {
	return part.Method == AsAnonymisedFiles || part.Method == AsSQLite || part.Method == WithOwnLogins || part.Method == AsFiles && len(part.Servers) > 0
}

// Plan says how the data of a source is copied. Only the source's own deployment decides that, never the files of the copy.
type Plan struct {
	Parts []Part
	// Commands are those that anonymise, by the service in whose container each runs.
	Commands map[string][]string

	source    *state.State
	system    string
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
	p := Plan{source: s, system: system, Commands: map[string][]string{}}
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
	var err error
	if p.Parts, err = partsOf(s, system, databases); err != nil {
		return p, err
	}
	choiceFor := func(part Part) config.InPreviews {
		return cmp.Or(m.Service(part.Name), m.Service(part.Holder.Service), &config.Service{}).InPreviews
	}
	for i := range p.Parts {
		part, choice := &p.Parts[i], choiceFor(p.Parts[i])
		part.IsQueue = part.Database.Engine == state.EngineRedis || p.isQueue(part.Holder)
		part.Method, part.Why = p.methodFor(*part, choice)
		part.Refusal = p.refusalOf(*part, choice)
	}
	for i, part := range p.Parts {
		if part.Method == LeftEmpty && choiceFor(part) != config.LeftEmpty && part.Database.Service == "" && slices.ContainsFunc(part.Servers, p.isDumped) {
			p.Parts[i].Method = AsNewDatabase
		}
	}
	return p, nil
}

// partsOf returns the parts of a system with their databases, but without methods.
func partsOf(s *state.State, system string, databases map[string][]Database) (parts []Part, _ error) {
	for _, r := range Stores(s, system) {
		part := Part{Name: cmp.Or(r.DataVolume(), r.Service), Holder: r}
		if r.IsImageServer() {
			part.Database = Database{Service: r.Service, Engine: state.EnginePostgreSQL}
		} else if found := databases[r.Key]; len(found) > 1 {
			return nil, fmt.Errorf("%s and %s keep their databases in one volume, and so cannot be copied: give each its own", found[0].Service, found[1].Service)
		} else if len(found) == 1 {
			part.Database = found[0]
		}
		parts = append(parts, part)
	}
	for _, home := range parts {
		server, _ := query.WantedInstance(s, system, home.Database.Service)
		for i, part := range parts {
			if home.Database.isSQL() && (part.Name == home.Name || part.isWrittenBy(server)) {
				parts[i].Servers = append(parts[i].Servers, home.Database)
			}
		}
	}
	return parts, nil
}

func (part Part) isWrittenBy(r state.InstanceSpec) bool {
	return r.Service == part.Holder.Service && r.Spec.Type != types.Volume || r.WritesTo(part.Holder.InstanceSpec)
}

func (p Plan) isDumped(db Database) bool {
	return slices.ContainsFunc(p.Parts, func(part Part) bool { return part.Database == db && part.Method == AsDump })
}

func (p Plan) methodFor(part Part, choice config.InPreviews) (_ Method, why string) {
	isAnonymised, isSQL := len(p.anonymise) > 0, part.Database.isSQL()
	switch {
	case choice == config.LeftEmpty:
		return LeftEmpty, "in_previews says so"
	case !isAnonymised && part.Database.Engine == state.EnginePostgreSQL:
		return WithOwnLogins, ""
	case isSQL && (!isAnonymised || choice != "" || slices.ContainsFunc(p.needs(p.anonymise), isService(part.Database.Service))):
		return AsDump, ""
	case isSQL:
		return LeftEmpty, fmt.Sprintf("the anonymiser does not depend on %s. Add it to the anonymiser's depends_on. %s", part.Database.Service, p.howToCopy(part))
	case choice == config.CopiedUnchanged:
		return AsFiles, p.describePasswords(part)
	case isAnonymised && choice == config.CopiedAnonymised:
		return AsAnonymisedFiles, p.describePasswords(part)
	case part.IsQueue:
		return LeftEmpty, "it may have queued tasks and sessions. " + p.howToCopy(part)
	case !isAnonymised:
		return AsFiles, p.describePasswords(part)
	case slices.ContainsFunc(p.anonymise, part.isWrittenBy):
		return AsSQLite, "its other files may have raw data. " + p.howToCopy(part) + " Write anonymised instead if the anonymiser leaves nothing raw in it."
	}
	return LeftEmpty, "its files may have raw data. " + p.howToCopy(part)
}

// whereToChoose says where a Compose file has the in_previews of a part.
func (p Plan) whereToChoose(part Part) string {
	if part.Holder.Spec.HostPath != "" || part.Holder.DataVolume() == "" {
		return "on the service that mounts it"
	}
	return "on the volume, or on a service that mounts it"
}

func (p Plan) howToCopy(part Part) string {
	return fmt.Sprintf("To copy it as it is, deploy %s with x-isonomia: {in_previews: unchanged} %s.", p.system, p.whereToChoose(part))
}

// describePasswords says who may have stored the source's passwords in a part that is copied as files. No list of databases is complete.
func (p Plan) describePasswords(part Part) string {
	if part.hasUnrecognisedDatabase() {
		return fmt.Sprintf("its database (%s) keeps the passwords of %s", part.Database.FilesOf, p.system)
	}
	for r := range p.source.SystemRefs(p.system) {
		isServer := slices.ContainsFunc(part.Servers, func(db Database) bool { return db.Service == r.Service })
		if !r.Obsolete && !isServer && len(r.Spec.Secrets) > 0 && part.isWrittenBy(r.InstanceSpec) {
			return fmt.Sprintf("any password that %s keeps in it stays that of %s", r.Service, p.system)
		}
	}
	return ""
}

func (p Plan) refusalOf(part Part, choice config.InPreviews) string {
	isRedis, isRewritten := part.Database.Engine == state.EngineRedis, part.Method == AsAnonymisedFiles
	switch {
	case isRedis && choice == config.CopiedUnchanged && p.Commands[part.Database.Service] != nil:
		return part.Database.Service + " cannot both anonymise its data, and have it copied unchanged"
	case isRedis && isRewritten:
		return fmt.Sprintf("%s says in_previews: anonymised, but the files of %s keep values that were changed or deleted. Deploy %s without that line", part.Name, part.Database.Service, p.system)
	case isRewritten && !slices.ContainsFunc(p.needs(p.anonymise), part.isWrittenBy):
		return fmt.Sprintf("%s says in_previews: anonymised, but neither the anonymiser nor a service that it depends on can write to it. "+
			"Deploy %s with the volume mounted in the anonymiser's service, or with in_previews: unchanged", part.Name, p.system)
	case part.hasUnrecognisedDatabase() && (isRewritten || part.Method == AsFiles && choice != config.CopiedUnchanged):
		return fmt.Sprintf("%s has the files of a database (%s) that no service is known to run, and those keep the passwords and the deleted rows of %s. "+
			"If it is PostgreSQL, MariaDB or MySQL, deploy %[3]s with x-isonomia: {database: postgresql} or {database: mysql} on its service. "+
			"Otherwise write x-isonomia: {in_previews: empty} %s, or unchanged to give the copies those passwords", part.Name, part.Database.FilesOf, p.system, p.whereToChoose(part))
	}
	return ""
}

// WhyNotRestored says why a copy may not get the exact data of one of the services, or returns "".
func (p Plan) WhyNotRestored(services []string) string {
	if len(p.anonymise) > 0 {
		return "it gets only anonymised data"
	}
	for _, part := range p.Parts {
		if part.Method == LeftEmpty && (slices.Contains(services, part.Name) || slices.Contains(services, part.Holder.Service)) {
			return fmt.Sprintf("it gets no data of %s, because %s", part.Name, strings.TrimSuffix(part.Why, "."))
		}
	}
	return ""
}

// DescribeUnsavedHostPath says why a copy gets nothing of a host path that is not among the parts.
func (p Plan) DescribeUnsavedHostPath(name string) string {
	for _, part := range p.Parts {
		if outer := part.Holder.Spec.HostPath; outer != "" && rights.IsWithin(name, outer) {
			return fmt.Sprintf("it is saved only as a part of %s, which the copy does not mount. To copy it, mount that path too", outer)
		}
	}
	why := fmt.Sprintf("it is in no snapshot. To copy it, deploy %s with x-isonomia: {host_paths: {%s: backup}} at the top of its file", p.system, name)
	if len(p.anonymise) > 0 {
		why += ", and with x-isonomia: {in_previews: unchanged} on the service that mounts it"
	}
	return why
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

// Servers returns the source's database servers that must run so that the wanted parts can be copied: to give their data, or to say which files are theirs.
func (p Plan) Servers(wanted []Part) (all []Database) {
	for _, part := range wanted {
		for _, db := range part.Servers {
			if (part.IsFromSandbox() || part.Method == AsDump && part.Database == db) && !slices.Contains(all, db) {
				all = append(all, db)
			}
		}
	}
	return all
}

// Sandboxed returns the instances of the source that must run so that the wanted parts can be copied, dependencies first.
func (p Plan) Sandboxed(wanted []Part) []state.InstanceSpec {
	var all []state.InstanceSpec
	if slices.ContainsFunc(wanted, func(part Part) bool { return part.Method == AsDump || part.IsFromSandbox() }) {
		all = p.needs(p.anonymise)
	}
	for _, db := range p.Servers(wanted) {
		server, _ := query.WantedInstance(p.source, p.system, db.Service)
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
