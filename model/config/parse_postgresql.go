package config

import (
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	defaultServerPortName = "main"
	maxMajorVersion       = 99
)

var postgreSQLOnlyAttributes = []string{"replicas", "strict", "version"}

// Replicates reports whether the service is a server that can have replicas.
func (s *Service) Replicates() bool { return types.Of(s.Type).Replicates }

// readPostgreSQLServer reads the attributes of a PostgreSQL server, gives it its default port, and lets it host databases.
func (p *parser) readPostgreSQLServer(d *serviceDecl, c content) {
	if d.Type == types.Process && c.has("replicas") != nil && d.Run != nil && d.Run.Launch.Database == state.EnginePostgreSQL {
		p.convertToPostgresServer(d, c)
	}
	if d.Type != types.PostgreSQLServer {
		rejectPostgresOnlyAttributes(p.rep, d, c)
		return
	}
	d.Version = p.read.intOf(c.has("version"), types.OldestPostgreSQL, maxMajorVersion, 0)
	before := p.rep.count()
	d.State.Replicas = p.read.intOf(c.has("replicas"), 0, state.MaxReplicas, 0)
	if d.State.Strict = p.read.boolOf(c.has("strict"), false); d.State.Strict && d.State.Replicas == 0 && p.rep.count() == before {
		p.rep.fail(c.has("strict").nameAt, "Add replicas = 1, or remove strict.", "service %q has strict, which makes commits wait for a replica, but has no replicas", d.Name)
	}
	if !d.hasCopies && d.State.Replicas > 0 { // store snapshots on two nodes, so that the WAL archive also survives the loss of the primary
		d.State.Copies = 2
	}
	if a := c.has("instances"); a != nil {
		p.rep.fail(a.nameAt, "Write replicas = 1 for a standby on another node.", "service %q cannot have instances: a PostgreSQL server has one primary", d.Name)
		d.Instances, d.All = 1, false
	}
	if len(d.Packages) > 0 && !d.HasImage() {
		p.rep.fail(d.Packages[0].Range, fmt.Sprintf("Give SQL files to a service of type %q.", types.PostgreSQL), "service %q runs the PostgreSQL programs installed on its node, and cannot have a package", d.Name)
	}
	for _, x := range d.provided {
		p.rep.fail(x.typ.at, "Remove the provides_container block: the server hosts databases without it.", "a service of type %q cannot have provides_container", d.Type)
	}
	if !d.HasImage() {
		d.provided = []provided{{typ: located{types.PostgreSQL, d.Range}}}
	}
	requireManagedAndExclusive(p.rep, d)
	p.ensurePostgresPort(d)
}

func rejectPostgresOnlyAttributes(rep *Reporter, d *serviceDecl, c content) {
	for _, name := range postgreSQLOnlyAttributes {
		a := c.has(name)
		if a == nil || d.badType {
			continue
		}
		hint := fmt.Sprintf("Remove this attribute: it is only for services of type = %q.", types.PostgreSQLServer)
		switch {
		case d.Type == types.PostgreSQL:
			hint = fmt.Sprintf("Move this attribute to the database's server, which is a service of type = %q.", types.PostgreSQLServer)
		case name == "replicas" && d.HasImage():
			hint = `For PostgreSQL, add database = "postgresql". For other images, write instances = 2 to run two instances, or state { copies = 2 } to store snapshots on two nodes.`
		case name == "replicas" && d.State != nil:
			hint = "Write state { copies = 2 } to store the service's snapshots on a second node."
		case name == "replicas":
			hint = "Write instances = 2 to run the service on two nodes."
		}
		rep.fail(a.nameAt, hint, "service %q of type %q cannot have %s", d.Name, d.Type, name)
	}
}

// requireManagedAndExclusive rejects the settings that would let a server, or one of its databases, run on two nodes at once.
func requireManagedAndExclusive(rep *Reporter, d *serviceDecl) {
	if !d.State.Managed {
		rep.fail(d.stateAt, "Remove managed = false.", "the state of service %q is always managed, like all data in a server of type %q", d.Name, types.PostgreSQLServer)
	}
	if d.Exclusive != nil && !*d.Exclusive {
		rep.fail(d.exclusiveAt, "Remove exclusive.", "service %q is always exclusive: only one primary may accept writes", d.Name)
	}
}

func (p *parser) ensurePostgresPort(d *serviceDecl) {
	if len(d.Ports) == 0 {
		d.Ports = []*Port{{Name: defaultServerPortName, Assign: state.PortPrivate, Expose: ExposeCluster, Range: d.Range}}
		d.ensureNetworkSettings().Closed = []string{defaultServerPortName}
	}
	if port := d.Ports[0]; port.Protocol == ProtocolUDP {
		p.rep.fail(port.Range, "Remove protocol.", "PostgreSQL does not listen on UDP")
	}
	p.trackNetworkAttribute(&attribute{name: "a server of type " + d.Type, nameAt: d.Range})
}

// readPostgreSQLSettings reads PostgreSQL's parameters. Values that depend on placement are checked later, by plan.Compose.
func (r *reader) readPostgreSQLSettings(object *hclsyntax.ObjectConsExpr) map[string]hclsyntax.Expression {
	out := map[string]hclsyntax.Expression{}
	for _, it := range object.Items {
		name, ok := r.readParameterName(it.KeyExpr)
		if name = types.PostgreSQLParameter(name); !ok {
			continue
		}
		why, hint := types.RefusedParameter(name)
		if out[name] != nil {
			why, hint = "the setting appears twice", "Remove one of the two settings."
		} else if len(syntax.Variables(it.ValueExpr)) == 0 {
			value, ok := r.settingName(it.ValueExpr)
			if !ok {
				continue
			}
			why, hint = types.RefusedValue(name, value)
		}
		if out[name] = it.ValueExpr; why != "" {
			r.rep.fail(it.KeyExpr.Range(), hint, "setting %.80q is refused: %s", name, why)
		}
	}
	return out
}

// readParameterName reads the name of a setting. It also accepts unquoted names with dots, as in postgresql.conf.
func (r *reader) readParameterName(key hclsyntax.Expression) (string, bool) {
	path, diags := hcl.AbsTraversalForExpr(key)
	if diags.HasErrors() || len(path) < 2 {
		return r.settingName(key)
	}
	var parts []string
	for _, s := range stepsOf(path) {
		parts = append(parts, s.name)
	}
	return strings.Join(parts, "."), true
}

// attachDatabaseToServer makes a database part of its server's data, so that the two move and fail over together.
func attachDatabaseToServer(rep *Reporter, d, server *serviceDecl) {
	d.Carried = true
	requireManagedAndExclusive(rep, d)
	for _, s := range types.CarrierSettings() {
		if e := d.Settings[s.String()]; e != nil {
			rep.fail(e.Range(), "Remove the setting.", "service %q runs in the server %q, which decides its setting %s", d.Name, server.Name, s)
		}
	}
	if !d.hasCopies && server.State.Replicas > 0 { // store snapshots on two nodes, so that a restore of the database's dump can continue after a failover
		d.State.Copies = 2
	}
	if !server.hasCopies {
		server.State.Copies = max(server.State.Copies, d.State.Copies)
	}
}

// checkFailoverHasCopy rejects take_over if no other node would have a copy to fail over to. The planner checks the databases inside a server.
func checkFailoverHasCopy(rep *Reporter, d *serviceDecl) {
	if d.State == nil || d.State.TakeOver <= 0 || d.State.Copies > 1 || d.State.Replicas > 0 || d.Carried || d.OnMirror() {
		return
	}
	hint := `Write copies = 2, so that another node stores the snapshots. Also write an interval such as every = "1h", so that the newest snapshot is recent.`
	if d.Replicates() {
		hint = "Add replicas = 1 to the service, or store its snapshots on two nodes with copies = 2."
	}
	rep.fail(d.takeOverAt, hint, "take_over needs copies on other nodes, from which the service could continue")
}

// rejectPrivateSocketUse rejects references to the Unix socket of a managed server's database, because the socket grants superuser access.
func (p *parser) rejectPrivateSocketUse(d *serviceDecl) {
	carried := func(alias string) *Service {
		if t := p.services[d.DependsOn[alias]]; t != nil && t.Carried {
			return t.Service
		}
		return nil
	}
	for _, e := range d.exprs {
		for _, t := range syntax.Variables(e.expr) {
			if alias, output, at, ok := LocalOutput(t, carried); ok {
				p.rep.fail(at, fmt.Sprintf("Use dep.%s.url, or the parts of that URL: host, port, user, password and database.", alias),
					"there is no dep.%s.%s: the socket of server %q is private", alias, output, carried(alias).Container)
			}
		}
	}
}
