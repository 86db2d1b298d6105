package disnix

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/internal/hcltext"
	"github.com/isonomia-mesh/isonomia/internal/nix/storepath"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// platforms translates the systems of Nix.
var platforms = map[string]string{"x86_64-linux": "linux/amd64", "i686-linux": "linux/386", "aarch64-linux": "linux/arm64", "armv6l-linux": "linux/arm",
	"armv7l-linux": "linux/arm", "riscv64-linux": "linux/riscv64", "powerpc64le-linux": "linux/ppc64le", "s390x-linux": "linux/s390x"}

// form is what a service becomes.
type form struct {
	typ      string
	below    string            // the directory of the store path that is the package
	noFiles  bool              // it gets no package
	settings map[string]string // in addition to its container's
	program  program
}

func (c *converter) service(s *service) string {
	f := c.formOf(s)
	text := "type = " + hcltext.Quote(f.typ) + "\n" + c.packageOf(s, f)
	switch n := len(nodes(s.mappings)); {
	case n == 0:
		c.note(ToDo, s.name, "the manifest does not say where the service is deployed. Pin the service to a node, or remove it")
	case n > 1:
		text += fmt.Sprintf("instances = %d\n", n)
	}
	if len(nodes(s.mappings)) < len(s.mappings) {
		c.note(ToDo, s.name, "the service was in several containers of one target, and is now in only one. Add a service for each of the other containers")
	}
	if c.homes[s.module] == inProvider && len(s.mappings) > 0 {
		text += "container = " + hcltext.Quote(s.mappings[0].provider.name) + "\n"
	}
	settings := c.settings(s, f.typ)
	for name, value := range f.settings {
		settings[name] = cmp.Or(settings[name], hcltext.Quote(value))
	}
	text += c.dependencies(s, f) + table("settings", settings) + c.ports(s, f)
	if f.typ == types.Process {
		text += c.run(s, f.program)
	}
	return block("service", s.name, text+c.state(s, f)+c.providedContainers(s))
}

func (c *converter) formOf(s *service) form {
	component := storepath.Name(s.pkg)
	var f form
	var why error
	switch s.module {
	case types.Package:
		c.note(Changed, s.name, "the package's programs find their Nix closure only in services that have uses = [%q]", s.name)
		return form{typ: s.module}
	case types.Echo:
		return form{typ: s.module}
	case types.PostgreSQL:
		return c.database(s, "postgresql-databases", ".sql", map[string]string{types.PostgreSQLDatabase.String(): component})
	case types.MySQL:
		return c.database(s, "mysql-databases", ".sql", map[string]string{types.MySQLDatabase.String(): component})
	case types.Subversion:
		c.note(Changed, s.name, "the repository is no longer below svnBaseDir; its clients find it at dep.%s.path", s.name)
		return c.database(s, "subversion-repositories", ".dump", nil)
	case types.Fileset:
		f, why = c.fileset(s)
	case types.Process, managedProcess, types.SystemdUnit:
		f.typ = types.Process
		f.program, why = c.program(s)
	default:
		return c.withModule(s)
	}
	if why != nil {
		c.note(Changed, s.name, "the service is still run by Dysnomia's module: %v", why)
		return c.withModule(s)
	}
	return f
}

// withModule returns the form of a service that its module of Dysnomia goes on managing.
func (c *converter) withModule(s *service) form {
	needs := "isonomia agent --allow-root"
	if s.module != types.Wrapper {
		needs += " and Dysnomia's module " + s.module + ". If the module passes the package to a server, that server cannot see the package's Nix closure at /nix/store"
	}
	c.note(ToDo, s.name, "its nodes need %s", needs)
	if component := storepath.Name(s.pkg); component != s.name && s.module != types.Wrapper {
		c.note(Changed, s.name, "if the service's module creates a database, the database is now named after the service. Update clients and snapshots that use the old name %s", component)
	}
	return form{typ: types.Dysnomia, settings: map[string]string{types.DysnomiaModule.String(): s.module}}
}

// database returns the form of a service whose initial data are the files with a suffix in one directory.
func (c *converter) database(s *service, dir, suffix string, settings map[string]string) form {
	maps.DeleteFunc(settings, func(_, name string) bool { return name == s.name })
	files := c.list(path.Join(s.pkg, dir))
	for _, file := range files {
		if path.Ext(file) != suffix {
			c.note(LeftOut, s.name, "%s: only *%s files are loaded", path.Base(file), suffix)
		}
	}
	_, absent := c.store.Find(s.pkg)
	if absent != nil {
		c.note(ToDo, s.name, "%v", absent)
	} else if len(files) == 0 {
		c.note(LeftOut, s.name, "the service's package, which has nothing in %s", dir)
	}
	return form{typ: s.module, below: dir, settings: settings, noFiles: absent == nil && len(files) == 0}
}

func (c *converter) packageOf(s *service, f form) string {
	byPlatform, differs := map[string]string{}, false
	for _, m := range s.mappings {
		pkg, platform := hcltext.Quote(path.Join(m.pkg, f.below)), platforms[m.target.system]
		if platform == "" && m.target.system != "" {
			c.note(ToDo, s.name, "the service's target %s has the platform %s, which no node can have. Build the service for Linux", m.target.name, m.target.system)
		} else if platform != "" {
			byPlatform[platform], differs = pkg, differs || m.pkg != s.pkg
		}
	}
	switch {
	case f.noFiles:
		return ""
	case !differs:
		return "package = " + hcltext.Quote(path.Join(s.pkg, f.below)) + "\n"
	case f.typ == types.Process && s.module != types.Process:
		c.note(ToDo, s.name, "the service's run block has the store paths of %s. Choose the paths for the other platforms by node.arch", s.pkg)
	}
	return table("package", byPlatform)
}

func (c *converter) dependencies(s *service, f form) (text string) {
	seen := map[*service]bool{}
	for i, mappings := range [][]mapping{s.dependsOn, s.connectsTo} {
		byName := map[string][]mapping{}
		for _, m := range mappings {
			byName[m.service.name] = append(byName[m.service.name], m)
		}
		var names []string
		for name, bound := range sorted(byName) {
			other := bound[0].service
			if other == s || f.typ == types.Package {
				c.note(LeftOut, s.name, "its dependency on %s", name)
				continue
			}
			if !slices.Equal(nodes(bound), nodes(other.mappings)) {
				c.note(Changed, s.name, "the service now depends on all instances of %s, not only on those on %s", name, strings.Join(nodes(bound), ", "))
			}
			if !seen[other] {
				seen[other], names = true, append(names, name)
			}
		}
		if len(names) > 0 {
			text += []string{"depends_on", "connects_to"}[i] + " = " + list(names) + "\n"
		}
	}
	if len(s.dependsOn) > 0 {
		c.note(Changed, "dependencies", "a Disnix manifest does not distinguish activatesAfter from dependsOn, so both become depends_on")
	}
	return text
}

func isPorts(resource string) bool { return strings.HasSuffix(strings.ToLower(resource), "ports") }

// ports returns blocks for the ports that a service is known to listen on. The numbers are built into its package and its clients.
func (c *converter) ports(s *service, f form) (text string) {
	if len(f.program.activation.sockets) > 0 {
		return c.onDemand(s, f.program)
	}
	seen, taken := map[int]bool{}, names{}
	add := func(name, value, source string) {
		n, _ := strconv.Atoi(value)
		if n < 1 || n > math.MaxUint16 || seen[n] {
			return
		}
		if seen[n] = true; f.typ != types.Process {
			c.note(LeftOut, s.name, "port %d: a service of type %s reserves no ports", n, f.typ)
			return
		}
		c.note(Changed, s.name, "the service is treated as ready when it listens on port %d; this number is from %s", n, source)
		text += block("port", taken.add(cmp.Or(name, "main")), fmt.Sprintf("assign = %d\nlisten = \"service\"\n", n))
	}
	for resource, r := range sorted(c.numbers) {
		if isPorts(resource) {
			add(strings.TrimSuffix(strings.ToLower(resource), "ports"), strconv.Itoa(r.Assigned[s.was]), "the ids")
		}
	}
	add("", f.program.env["PORT"], "its variable PORT")
	for _, settings := range sorted(s.provides) {
		for name, value := range sorted(settings) {
			if name == "port" || strings.HasSuffix(name, "Port") {
				add(name[:len(name)-len("port")], value, "its container's "+name)
			}
		}
	}
	if f.typ == types.Process && text == "" {
		c.note(ToDo, s.name, "no port is known for the service. If it listens on a port, add a port block, or import with --ids")
	}
	return text
}

func (c *converter) state(s *service, f form) string {
	stateful := types.Of(f.typ).Stateful && (f.typ != types.Fileset || f.settings[types.FilesetStateDirs.String()] != "")
	switch {
	case !stateful && !s.deployState:
	case !stateful && (f.typ != types.Dysnomia || slices.Contains(stateless, s.module)):
		c.note(LeftOut, s.name, "deployState, because Dysnomia takes no snapshots of this service")
	case len(nodes(s.mappings)) > 1:
		c.note(Changed, s.name, "the service's data is not managed, because the service has several instances. To get snapshots, make each instance a separate service")
		if stateful {
			return "state {\nmanaged = false\n}\n"
		}
	case !stateful:
		c.note(ToDo, s.name, "remove the service's state block if its Dysnomia module takes no snapshots")
		return "state {}\n"
	case !s.deployState:
		c.note(Changed, s.name, "the service's data is now managed, and moves with the service, although Disnix had no deployState for it")
	}
	return ""
}

// stateless are modules of Dysnomia without a snapshot operation.
var stateless = []string{types.Process, managedProcess, types.SystemdUnit, "axis2-webservice", "docker-container", "s6-rc-service",
	"supervisord-program", "sysvinit-script", "tomcat-webapplication", "xinetd-service"}
