package agent

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	serverFileCheckInterval = 5 * time.Second  // how often the database servers' files are checked for signs of a restart
	serverVersionInterval   = 10 * time.Minute // how often a database server is asked for its version while its file is unchanged
	serverVersionTimeout    = 15 * time.Second
)

// ServerVersions tracks the versions of this node's database servers that deployed models use. They become an attribute of the node, so that no data
// is sent to a server that cannot load it.
type ServerVersions struct {
	instances *instances
	changed   chan struct{} // signals a change of the servers' versions; buffered, with capacity 1
	attribute atomic.Pointer[string]
}

// Attribute returns the value of state.AttrServerVersions, or "" until the servers have been asked.
func (v *ServerVersions) Attribute() string {
	if text := v.attribute.Load(); text != nil {
		return *text
	}
	return ""
}

// Changed returns a channel that signals when Attribute or the node's Collations have changed.
func (v *ServerVersions) Changed() <-chan struct{} { return v.changed }

// watchedServer is a database server with the version that it last reported. That version stays valid while the server is down.
type watchedServer struct {
	inventory.Server
	version string
	file    os.FileInfo // the server's file, as it was when the server was last asked
	next    time.Time
	retry   wait.Backoff
}

func (v *ServerVersions) watchServers(ctx context.Context) {
	cfg := v.instances.cfg
	news, stop := cfg.Replica.Watch()
	defer stop()
	var systems state.Table[state.System]
	var servers map[string]*watchedServer
	var next time.Time
	for ; ctx.Err() == nil; wait.Until(ctx, next, news) {
		if s := cfg.Replica.State(); s.Systems != systems {
			systems, servers = s.Systems, v.serversToWatch(s, servers)
		} else if len(servers) == 0 || time.Now().Before(next) {
			continue
		}
		versions := map[string]string{}
		for name, server := range servers {
			v.refreshServerVersion(ctx, server)
			versions[name] = server.version
		}
		v.publishAttribute(inventory.FormatServerVersions(versions))
		if next = time.Now().Add(serverFileCheckInterval); len(servers) == 0 {
			next = time.Time{}
		}
	}
}

// serversToWatch returns the database servers on this node by name. It keeps the entries in known whose settings are unchanged.
func (v *ServerVersions) serversToWatch(s *state.State, known map[string]*watchedServer) map[string]*watchedServer {
	self, servers := v.instances.cfg.Node, map[string]*watchedServer{}
	for name, server := range plan.ServersOn(s, self) {
		w := known[name]
		if w == nil || !maps.Equal(w.Settings, server.Settings) {
			w = &watchedServer{Server: server, version: server.VersionOn(s.Nodes.At(self)), retry: wait.Backoff{First: time.Second, Most: serverVersionInterval}}
		}
		servers[name] = w
	}
	return servers
}

func (v *ServerVersions) publishAttribute(text string) {
	was := cmp.Or(v.Attribute(), state.None)
	if v.attribute.Store(&text); text != was {
		wait.Wake(v.changed)
	}
}

// refreshServerVersion asks a server for its version again if it has been restarted or replaced, or its last answer is old.
func (v *ServerVersions) refreshServerVersion(ctx context.Context, w *watchedServer) {
	i := v.instances
	m, ok := i.serverVersionerOf(w.Type)
	if !ok {
		return
	}
	if path := m.ServerFile(w.Settings); path != "" {
		file, err := os.Stat(path)
		if err != nil {
			return
		}
		if !os.SameFile(file, w.file) || !file.ModTime().Equal(w.file.ModTime()) {
			w.file, w.next = file, time.Time{}
			w.retry.Reset()
		}
	}
	if time.Now().Before(w.next) {
		return
	}
	in := activate.Instance{Type: w.Type, Settings: w.Settings}
	if i.cfg.Secrets != nil {
		in.Settings = i.cfg.Secrets.Fill(w.System, w.Settings)
	}
	version, err := i.serverVersion(ctx, in)
	if err != nil {
		i.cfg.Log.Debug("cannot ask a database server for its version", "server", w.Name(), "err", err)
		w.next = time.Now().Add(w.retry.Next())
		return
	}
	w.version, w.next = version, time.Now().Add(serverVersionInterval)
}

func (i *instances) serverVersionerOf(typ string) (v activate.ServerVersioner, ok bool) {
	if m := i.modules.of(typ); m != nil {
		v, ok = m.Module.(activate.ServerVersioner)
	}
	return v, ok
}

// serverVersion asks an instance's database server for its version, if this node allows the instance's settings. It returns "" for a type without a
// server.
func (i *instances) serverVersion(ctx context.Context, in activate.Instance) (string, error) {
	if in.Carried { // a hosted database's settings name the programs of its server, which may not run yet
		_, _, in.Type = state.SplitCustodyKey(hostingServerKey(in))
	}
	m, ok := i.serverVersionerOf(in.Type)
	if !ok {
		return "", nil
	}
	if err := cmp.Or(i.checkModule(in), checkAccounts(i.cfg.Allowed.Now(), state.Spec{Settings: in.Settings})); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, serverVersionTimeout)
	defer cancel()
	return m.ServerVersion(ctx, in.Settings)
}

// checkDumpVersionLoadable returns an error if r's database server cannot load a dump from the server version from. It returns nil if the server does not answer.
func (i *instances) checkDumpVersionLoadable(ctx context.Context, s *state.State, r state.Instance, from string) *inventory.LoadError {
	if from == "" {
		return nil
	}
	to, _ := i.serverVersion(ctx, i.of(s, r.InstanceSpec, r.Claim))
	if types.CheckLoad(from, to) == nil {
		return nil
	}
	return &inventory.LoadError{Service: r.Service, Node: i.cfg.Name, From: from, To: to}
}

// checkServerCanLoad refuses an instance whose database server cannot load the data that it will get. The plan could not check that if its model was
// the first to name the server.
func (i *instances) checkServerCanLoad(ctx context.Context, s *state.State, r state.Instance) error {
	if _, ok := i.serverVersionerOf(r.Spec.Type); !ok || !r.Managed {
		return nil
	}
	if e := i.checkDumpVersionLoadable(ctx, s, r, inventory.ArrivesFrom(s, r.CustodyKey(), r.Node)); e != nil {
		return stays{fmt.Errorf("%w. %s", e, strings.TrimSuffix(e.Hint(), "."))}
	}
	return nil
}
