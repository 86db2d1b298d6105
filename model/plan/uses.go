package plan

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file lists what a system uses outside of itself. owners.go decides to whom each of those things belongs.

// UseKind is a kind of thing that exists outside of a system. Its text precedes the thing's name in messages.
type UseKind string

// Kinds of uses.
const (
	UseNetwork    UseKind = "the network"
	UsePath       UseKind = "the path"
	UseAccount    UseKind = "the account"
	UseCapability UseKind = "the capability"
	UseUserID     UseKind = "a user id"
	UseServer     UseKind = "the node's database server for"
	UseSocket     UseKind = "the database socket"
	UseHost       UseKind = "the host name"
	UseUpstream   UseKind = "the upstream server"
	UseLogin      UseKind = "the forward_auth server"
	UsePort       UseKind = "the port"
	UseDevice     UseKind = "the device"
	UseMode       UseKind = "the container setting"
	// UseSetting is a setting that names a path, a socket or an account, and whose value is not known for every node.
	UseSetting UseKind = "the computed value of"
)

// Use is something outside of a system that a service or an ingress of the system uses.
type Use struct {
	Kind     UseKind
	Name     string
	ReadOnly bool // for a path that is mounted
	IsLink   bool // for a path at which the agent creates a link to a service's files
}

func (u Use) String() string { return string(u.Kind) + " " + u.Name }

// includes reports whether a system that has u gains nothing from other.
func (u Use) includes(other Use) bool {
	if u.isMount() && other.isMount() {
		return isWithin(other.Name, u.Name) && (other.ReadOnly || !u.ReadOnly)
	}
	if u.Kind == UseDevice && other.Kind == UseDevice {
		return isWithin(other.Name, u.Name)
	}
	return u == other
}

func (u Use) isMount() bool { return u.Kind == UsePath && !u.IsLink }

func isWithin(name string, dirs ...string) bool { return rights.Mount{From: name}.Within(dirs...) }

const rootAccount = "root"

// Names of UseMode.
const (
	modeHostNetwork = "host_network"
	modePrivileged  = "privileged"
	modeNoSeccomp   = "seccomp = false"
)

// serverSettings are the settings with which a type of database reaches a server that Isonomia does not run.
var serverSettings = map[string]struct{ account, socket types.Setting }{
	types.PostgreSQL: {types.PostgreSQLUsername, types.PostgreSQLRuntimeDir},
	types.MySQL:      {types.MySQLUsername, types.MySQLSocket},
}

// outwardSettings returns the settings of a type that usesOfSpec reads.
func outwardSettings(typ string) []types.Setting {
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

// usesOfSpec returns what an instance uses on its node. carried says that it is a database in a server of its own system.
func usesOfSpec(spec state.Spec, carried bool) (uses []Use) {
	if carried {
		return nil
	}
	add := func(kind UseKind, name string) { uses = append(uses, Use{Kind: kind, Name: name}) }
	for _, setting := range outwardSettings(spec.Type) {
		if value := setting.In(spec.Settings); len(state.SecretsIn(value)) > 0 { // a secret gets a new value without a plan
			add(UseSetting, setting.String())
		}
	}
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
		add(UseAccount, rootAccount)
	} else if spec.User != "" {
		add(UseAccount, spec.User)
	}
	server, isDatabase := serverSettings[spec.Type]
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
	if port := types.PostgreSQLPort.In(spec.Settings); strings.Contains(port, "/") { // the port is part of the socket's path
		add(UseSocket, port)
	}
	return uses
}

func usesOfIngresses(ingresses []state.Ingress) (uses []Use) {
	for _, in := range ingresses {
		for _, host := range in.Hosts {
			uses = append(uses, Use{Kind: UseHost, Name: host})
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

// uses returns what the model could use on any node. A failover makes no plan that a person sees, so services without an
// instance count, and so do the settings for nodes that a service is not on.
func (c *composer) uses() []Use {
	uses := usesOfIngresses(c.ingresses)
	for _, s := range c.services {
		spec := state.Spec{Type: s.Type}
		if s.Run != nil {
			spec.User, spec.Launch = s.Run.User, s.Run.Launch
		}
		if len(outwardSettings(s.Type)) == 0 || s.Carried {
			uses = append(uses, usesOfSpec(spec, s.Carried)...)
			continue
		}
		for _, id := range c.nodes {
			var unknown []Use
			spec.Settings, unknown = c.outwardValues(s, id)
			uses = slices.Concat(uses, unknown, usesOfSpec(spec, false))
		}
	}
	return uses
}

// sharedNetworks returns the networks of the model that can lead to other systems.
func (c *composer) sharedNetworks() (uses []Use) {
	for _, s := range c.services {
		for _, name := range (state.InstanceSpec{Network: s.Network}).SharedNetworks() {
			uses = append(uses, Use{Kind: UseNetwork, Name: name})
		}
	}
	return uses
}

// outwardValues evaluates the outwardSettings of a service on a node. It also returns the settings that depend on other services.
func (c *composer) outwardValues(s *config.Service, id string) (values map[string]string, unknown []Use) {
	values = plain(c.info[id].Containers[s.Type])
	for _, setting := range outwardSettings(s.Type) {
		expression, isSet := s.Settings[setting.String()]
		if !isSet {
			continue
		}
		value, diags := config.EvalString(expression, c.scopeWithoutPlacement(s, id))
		if diags.HasErrors() {
			unknown = append(unknown, Use{Kind: UseSetting, Name: setting.String()})
			continue
		}
		values[setting.String()] = value
	}
	return values, unknown
}

// isOnNode reports whether HOST:PORT is on one of the cluster's machines, as far as State knows.
func isOnNode(s *state.State, address string) bool {
	host := (&url.URL{Host: address}).Hostname()
	ip, err := netip.ParseAddr(host)
	if err == nil {
		host = ip.Unmap().String()
	}
	if ip.IsLoopback() || ip.IsUnspecified() || host == "localhost" || s.Addresses.Has(host) {
		return true
	}
	for id, n := range s.Nodes.Refs("") {
		if strings.EqualFold(n.Host, host) || s.ListenHost(id) == host {
			return true
		}
	}
	return false
}
