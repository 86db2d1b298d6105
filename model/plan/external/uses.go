package external

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// UseKind is a kind of resource that exists outside of a system. In messages, its text precedes the resource's name.
type UseKind string

// The kinds of outside resources that a system can use.
const (
	UseNetwork    UseKind = "the network"
	UsePath       UseKind = "the path"
	UseAccount    UseKind = "the account"
	UseCapability UseKind = "the capability"
	UseUserID     UseKind = "a user id"
	UseServer     UseKind = "the node's database server for"
	UseSocket     UseKind = "the database socket"
	UseHost       UseKind = "the host name"
	UseAnyHost    UseKind = "the ingress setting"
	UseUpstream   UseKind = "the upstream server"
	UseLogin      UseKind = "the forward_auth server"
	UsePort       UseKind = "the port"
	UseDevice     UseKind = "the device"
	UseMode       UseKind = "the container setting"
	// UseSetting is a setting that names a path, a socket or an account, and whose value is not known for every node.
	UseSetting UseKind = "the computed value of"
)

// Use is a resource outside of a system, such as a host path or an account, that a service or an ingress of the system uses.
type Use struct {
	Kind     UseKind
	Name     string
	ReadOnly bool // the path is mounted read-only
	IsLink   bool // the agent creates a symbolic link to a service's files at this path
}

func (u Use) String() string { return string(u.Kind) + " " + u.Name }

// Includes reports whether access to the outside resource u, such as a host path, already includes access to the resource other.
func Includes(u, other Use) bool {
	if u.isMount() && other.isMount() {
		return rights.IsWithin(other.Name, u.Name) && (other.ReadOnly || !u.ReadOnly)
	}
	if u.Kind == UseDevice && other.Kind == UseDevice {
		return rights.IsWithin(other.Name, u.Name)
	}
	return u == other
}

func (u Use) isMount() bool { return u.Kind == UsePath && !u.IsLink }

// RootAccount is the name of the superuser's account.
const RootAccount = "root"

// The values of Use.Name for the kind UseMode: container settings that weaken isolation.
const (
	modeHostNetwork = "host_network"
	modePrivileged  = "privileged"
	modeNoSeccomp   = "seccomp turned off"
)

var externalServerSettings = map[string]struct{ account, socket types.Setting }{
	types.PostgreSQL: {types.PostgreSQLUsername, types.PostgreSQLRuntimeDir},
	types.MySQL:      {types.MySQLUsername, types.MySQLSocket},
}

// OutwardSettings returns the settings of a service type that can name a path, a socket or an account on the node.
func OutwardSettings(typ string) []types.Setting {
	switch typ {
	case types.PostgreSQL:
		return []types.Setting{types.PostgreSQLUsername, types.PostgreSQLRuntimeDir, types.PostgreSQLPort}
	case types.MySQL:
		return []types.Setting{types.MySQLUsername, types.MySQLSocket, types.MySQLPrograms}
	case types.Fileset:
		return []types.Setting{types.FilesetTargetDir}
	case types.Package:
		return []types.Setting{types.PackageTargetDir}
	}
	return nil
}

// UsesOfSpec returns the resources that an instance uses on its node. carried marks a database in its own system's server, which uses none.
func UsesOfSpec(spec state.Spec, carried bool) (uses []Use) {
	if carried {
		return nil
	}
	add := func(kind UseKind, name string) { uses = append(uses, Use{Kind: kind, Name: name}) }
	for _, setting := range OutwardSettings(spec.Type) {
		if value := setting.In(spec.Settings); len(state.SecretsIn(value)) > 0 { // The value cannot be checked in advance, because a secret can change without a deployment.
			add(UseSetting, setting.String())
		}
	}
	uses = append(uses, usesOfLogging(spec.Launch.Logging)...)
	asked := rights.Of(spec)
	for _, m := range asked.Mounts {
		uses = append(uses, Use{Kind: UsePath, Name: rights.CanonicalPath(m.From), ReadOnly: m.ReadOnly})
	}
	if asked.Link != "" {
		uses = append(uses, Use{Kind: UsePath, Name: rights.CanonicalPath(asked.Link), IsLink: true})
	}
	for _, name := range asked.Capabilities {
		add(UseCapability, name)
	}
	for _, name := range asked.Devices {
		add(UseDevice, name)
	}
	if asked.HostNetwork {
		add(UseMode, modeHostNetwork)
	}
	if spec.Launch.Container.Privileged {
		add(UseMode, modePrivileged)
	} else if asked.Privileged {
		add(UseMode, modeNoSeccomp)
	}
	if asked.Root {
		add(UseAccount, RootAccount)
	} else if spec.User != "" {
		add(UseAccount, spec.User)
	}
	server, isDatabase := externalServerSettings[spec.Type]
	if !isDatabase {
		return uses
	}
	add(UseServer, spec.Type)
	if account := server.account.In(spec.Settings); account != server.account.In(nil) {
		add(UseAccount, account)
	}
	if socket := server.socket.In(spec.Settings); rights.CanonicalPath(socket) != rights.CanonicalPath(server.socket.In(nil)) {
		add(UseSocket, socket)
	}
	if port := types.PostgreSQLPort.In(spec.Settings); strings.Contains(port, "/") { // PostgreSQL's port is part of the socket's path, so a port with a slash can name any socket
		add(UseSocket, port)
	}
	return uses
}

// UsesOfIngresses returns the host names and outside servers that ingresses use.
func UsesOfIngresses(ingresses []state.Ingress) (uses []Use) {
	for _, in := range ingresses {
		for _, host := range in.Hosts {
			uses = append(uses, Use{Kind: UseHost, Name: host})
		}
		if in.ApproveHosts != "" {
			uses = append(uses, Use{Kind: UseAnyHost, Name: "approve_hosts"})
		}
		for _, p := range in.Paths {
			if p.Upstream != "" {
				uses = append(uses, Use{Kind: UseUpstream, Name: strings.ToLower(p.Upstream)})
			}
			if p.Auth != nil && p.Auth.Upstream != "" {
				uses = append(uses, Use{Kind: UseLogin, Name: strings.ToLower(p.Auth.Upstream)})
			}
		}
	}
	return uses
}

// NewUse is an outside resource that a deployment starts to use, with the other systems whose data or traffic the resource exposes.
type NewUse struct {
	Use
	Systems []string // the other systems whose data or traffic the resource exposes, sorted by name
	// ReachesAll explains why the resource can give access to every system. It is empty if the resource cannot.
	ReachesAll string
}

// Note names the systems that share the resource. It returns "" if there are none, or if the plan already describes this kind of resource.
func (u NewUse) Note() string {
	toldByPlan := u.Kind == UseNetwork || u.Kind == UsePort || u.Kind == UseHost && !strings.HasPrefix(u.Name, "*.")
	if len(u.Systems) == 0 || toldByPlan {
		return ""
	}
	if u.Kind == UseHost {
		return fmt.Sprintf("%s covers host names of %s, and its certificate is valid for those names too", u, query.ShortList(u.Systems))
	}
	return fmt.Sprintf("%s is shared with %s: whoever may deploy one of these systems can reach what the others keep there", u, query.ShortList(u.Systems))
}

// UsesOfInstance returns the resources that an instance uses on its node, including a user id outside of the default range.
func UsesOfInstance(r state.InstanceSpec) []Use {
	uses := UsesOfSpec(r.Spec, r.Server() != "")
	usual := config.DefaultIDs("uids").Shared[0]
	if r.Spec.UID != 0 && (r.Spec.UID < usual.Min || r.Spec.UID > usual.Max) {
		uses = append(uses, Use{Kind: UseUserID, Name: fmt.Sprintf("outside of %d-%d", usual.Min, usual.Max)})
	}
	return uses
}

// DistinctUses removes duplicates from uses, and sorts them by kind and name.
func DistinctUses(uses []Use) []Use {
	seen := map[Use]bool{}
	uses = slices.DeleteFunc(uses, func(u Use) bool {
		isRepeated := seen[u]
		seen[u] = true
		return isRepeated
	})
	slices.SortStableFunc(uses, func(a, b Use) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return uses
}

// OwningSystems returns the sorted names of the other systems whose data or traffic is exposed by using an outside resource, such as a host path.
func OwningSystems(use Use, others map[string][]Use) (systems []string) {
	for _, system := range state.SortedKeys(others) {
		if slices.ContainsFunc(others[system], use.exposesDataOfOtherUse) {
			systems = append(systems, system)
		}
	}
	return systems
}

// commonMachineInfoPaths are host paths with general information about the machine and its programs. A system that reads them does not own them.
var commonMachineInfoPaths = []string{"/etc/localtime", "/etc/timezone", "/etc/os-release", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/etc/machine-id",
	"/etc/passwd", "/etc/group", "/etc/ssl/certs", "/usr/share", "/usr/lib", "/usr/bin", "/lib/modules", "/sys"}

// OnlyDescribesMachine reports whether a use only reads general information about a node, such as its time zone.
func OnlyDescribesMachine(u Use) bool {
	return u.isMount() && u.ReadOnly && rights.IsWithin(u.Name, commonMachineInfoPaths...)
}

// exposesDataOfOtherUse reports whether the use u gives access to the data or traffic behind another system's use, theirs.
func (u Use) exposesDataOfOtherUse(theirs Use) bool {
	if u.Kind != theirs.Kind {
		return false
	}
	switch u.Kind {
	case UsePath:
		// A monitoring system that reads the whole machine does not count as the owner of the machine's paths.
		isObserver := theirs.Name == "/" || rights.IsWithin(theirs.Name, commonMachineInfoPaths...) && (theirs.ReadOnly || u.ReadOnly)
		return !isObserver && (rights.IsWithin(u.Name, theirs.Name) || rights.IsWithin(theirs.Name, u.Name))
	case UseDevice:
		return rights.IsWithin(u.Name, theirs.Name) || rights.IsWithin(theirs.Name, u.Name)
	case UseHost:
		return u.Name == theirs.Name || state.Wildcard(u.Name) == theirs.Name || state.Wildcard(theirs.Name) == u.Name
	case UseAccount:
		return u.Name == theirs.Name && u.Name != RootAccount
	case UseServer, UseUpstream, UseNetwork:
		return u.Name == theirs.Name
	default: // A forward_auth server is meant to be shared, and NewUse.ReachesAll covers the other kinds.
		return false
	}
}

// MachineAccounts lists the user accounts of a node's operating system. Known is false if the node did not answer.
type MachineAccounts struct {
	Node     string
	Known    bool
	Accounts []rights.Account
}
