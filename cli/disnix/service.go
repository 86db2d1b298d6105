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

	"github.com/isonomia-mesh/isonomia/model/storepath"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

var nixPlatforms = map[string]string{"x86_64-linux": "linux/amd64", "i686-linux": "linux/386", "aarch64-linux": "linux/arm64", "armv6l-linux": "linux/arm",
	"armv7l-linux": "linux/arm", "riscv64-linux": "linux/riscv64", "powerpc64le-linux": "linux/ppc64le", "s390x-linux": "linux/s390x"}

type convertedService struct {
	typ           string
	packageSubdir string            // the subdirectory of the store path that becomes the package
	noFiles       bool              // the converted service has no package attribute, because it needs no files
	settings      map[string]string // settings in addition to those of the service's Disnix container
	program       processSpec
}

func (c *converter) formatServiceBlock(s *service) string {
	f := c.convertService(s)
	text := "type = " + hcltext.Quote(f.typ) + "\n" + c.packageAttribute(s, f)
	switch n := len(nodeNames(s.mappings)); {
	case n == 0:
		c.addNote(ToDo, s.name, "the manifest does not say where the service is deployed. Pin the service to a node, or remove it")
	case n > 1:
		text += fmt.Sprintf("instances = %d\n", n)
	}
	if len(nodeNames(s.mappings)) < len(s.mappings) {
		c.addNote(ToDo, s.name, "the service was in several containers of one target, and is now in only one. Add a service for each of the other containers")
	}
	if c.settingsLocations[s.module] == settingsInProviderBlock && len(s.mappings) > 0 {
		text += "container = " + hcltext.Quote(s.mappings[0].provider.name) + "\n"
	}
	settings := c.serviceSettings(s, f.typ)
	for name, value := range f.settings {
		settings[name] = cmp.Or(settings[name], hcltext.Quote(value))
	}
	text += c.dependencyAttributes(s, f) + hclMapAttribute("settings", settings) + c.formatPortBlocks(s, f)
	if f.typ == types.Process {
		text += c.formatRunBlock(s, f.program)
	}
	return hclBlock("service", s.name, text+c.formatStateBlock(s, f)+c.providedContainersHCL(s))
}

func (c *converter) convertService(s *service) convertedService {
	component := storepath.Name(s.pkg)
	var f convertedService
	var why error
	switch s.module {
	case types.Package:
		c.addNote(Changed, s.name, "the package's programs find their Nix closure only in services that have uses = [%q]", s.name)
		return convertedService{typ: s.module}
	case types.Echo:
		return convertedService{typ: s.module}
	case types.PostgreSQL:
		return c.convertDatabase(s, "postgresql-databases", ".sql", map[string]string{types.PostgreSQLDatabase.String(): component})
	case types.MySQL:
		return c.convertDatabase(s, "mysql-databases", ".sql", map[string]string{types.MySQLDatabase.String(): component})
	case types.Subversion:
		c.addNote(Changed, s.name, "the repository is no longer below svnBaseDir; its clients find it at dep.%s.path", s.name)
		return c.convertDatabase(s, "subversion-repositories", ".dump", nil)
	case types.Fileset:
		f, why = c.convertFileset(s)
	case types.Process, managedProcessModule, types.SystemdUnit:
		f.typ = types.Process
		f.program, why = c.readProcessSpec(s)
	default:
		return c.keepDysnomiaModule(s)
	}
	if why != nil {
		c.addNote(Changed, s.name, "the service is still run by Dysnomia's module: %v", why)
		return c.keepDysnomiaModule(s)
	}
	return f
}

// keepDysnomiaModule converts a service to the type dysnomia, so that its original Dysnomia module keeps managing it.
func (c *converter) keepDysnomiaModule(s *service) convertedService {
	needs := "isonomia node allow --allow-root"
	if s.module != types.Wrapper {
		needs += " and Dysnomia's module " + s.module + ". If the module passes the package to a server, that server cannot see the package's Nix closure at /nix/store"
	}
	c.addNote(ToDo, s.name, "its nodes need %s", needs)
	if component := storepath.Name(s.pkg); component != s.name && s.module != types.Wrapper {
		c.addNote(Changed, s.name, "if the service's module creates a database, the database is now named after the service. Update clients and snapshots that use the old name %s", component)
	}
	return convertedService{typ: types.Dysnomia, settings: map[string]string{types.DysnomiaModule.String(): s.module}}
}

// convertDatabase converts a database or repository, whose initial data is the files in dir that end in suffix.
func (c *converter) convertDatabase(s *service, dir, suffix string, settings map[string]string) convertedService {
	maps.DeleteFunc(settings, func(_, name string) bool { return name == s.name })
	files := c.listStoreDir(path.Join(s.pkg, dir))
	for _, file := range files {
		if path.Ext(file) != suffix {
			c.addNote(LeftOut, s.name, "%s: only *%s files are loaded", path.Base(file), suffix)
		}
	}
	_, absent := c.store.Find(s.pkg)
	if absent != nil {
		c.addNote(ToDo, s.name, "%v", absent)
	} else if len(files) == 0 {
		c.addNote(LeftOut, s.name, "the service's package, which has nothing in %s", dir)
	}
	return convertedService{typ: s.module, packageSubdir: dir, settings: settings, noFiles: absent == nil && len(files) == 0}
}

func (c *converter) packageAttribute(s *service, f convertedService) string {
	byPlatform, differs := map[string]string{}, false
	for _, m := range s.mappings {
		pkg, platform := hcltext.Quote(path.Join(m.pkg, f.packageSubdir)), nixPlatforms[m.target.system]
		if platform == "" && m.target.system != "" {
			c.addNote(ToDo, s.name, "the service's target %s has the platform %s, which no node can have. Build the service for Linux", m.target.name, m.target.system)
		} else if platform != "" {
			byPlatform[platform], differs = pkg, differs || m.pkg != s.pkg
		}
	}
	switch {
	case f.noFiles:
		return ""
	case !differs:
		return "package = " + hcltext.Quote(path.Join(s.pkg, f.packageSubdir)) + "\n"
	case f.typ == types.Process && s.module != types.Process:
		c.addNote(ToDo, s.name, "the service's run block has the store paths of %s. Choose the paths for the other platforms by node.arch", s.pkg)
	}
	return hclMapAttribute("package", byPlatform)
}

func (c *converter) dependencyAttributes(s *service, f convertedService) (text string) {
	seen := map[*service]bool{}
	for i, mappings := range [][]serviceMapping{s.dependsOn, s.connectsTo} {
		byName := map[string][]serviceMapping{}
		for _, m := range mappings {
			byName[m.service.name] = append(byName[m.service.name], m)
		}
		var names []string
		for name, bound := range sortedEntries(byName) {
			other := bound[0].service
			if other == s || f.typ == types.Package {
				c.addNote(LeftOut, s.name, "its dependency on %s", name)
				continue
			}
			if !slices.Equal(nodeNames(bound), nodeNames(other.mappings)) {
				c.addNote(Changed, s.name, "the service now depends on all instances of %s, not only on those on %s", name, strings.Join(nodeNames(bound), ", "))
			}
			if !seen[other] {
				seen[other], names = true, append(names, name)
			}
		}
		if len(names) > 0 {
			text += []string{"depends_on", "connects_to"}[i] + " = " + hclStringList(names) + "\n"
		}
	}
	if len(s.dependsOn) > 0 {
		c.addNote(Changed, "dependencies", "a Disnix manifest does not distinguish activatesAfter from dependsOn, so both become depends_on")
	}
	return text
}

func isPortResource(resource string) bool {
	return strings.HasSuffix(strings.ToLower(resource), "ports")
}

// formatPortBlocks returns port blocks for the ports that a service is known to use. The numbers are fixed, because packages have them built in.
func (c *converter) formatPortBlocks(s *service, f convertedService) (text string) {
	if len(f.program.activation.sockets) > 0 {
		return c.formatOnDemandBlocks(s, f.program)
	}
	seen, taken := map[int]bool{}, uniqueNames{}
	add := func(name, value, source string) {
		n, _ := strconv.Atoi(value)
		if n < 1 || n > math.MaxUint16 || seen[n] {
			return
		}
		if seen[n] = true; f.typ != types.Process {
			c.addNote(LeftOut, s.name, "port %d: a service of type %s reserves no ports", n, f.typ)
			return
		}
		c.addNote(Changed, s.name, "the service is treated as ready when it listens on port %d; this number is from %s", n, source)
		text += hclBlock("port", taken.allocateName(cmp.Or(name, "main")), fmt.Sprintf("assign = %d\nlisten = \"service\"\n", n))
	}
	for resource, r := range sortedEntries(c.numbers) {
		if isPortResource(resource) {
			add(strings.TrimSuffix(strings.ToLower(resource), "ports"), strconv.Itoa(r.Assigned[s.disnixName]), "the ids")
		}
	}
	add("", f.program.env["PORT"], "its variable PORT")
	for _, settings := range sortedEntries(s.provides) {
		for name, value := range sortedEntries(settings) {
			if name == "port" || strings.HasSuffix(name, "Port") {
				add(name[:len(name)-len("port")], value, "its container's "+name)
			}
		}
	}
	if f.typ == types.Process && text == "" {
		c.addNote(ToDo, s.name, "no port is known for the service. If it listens on a port, add a port block, or import with --ids")
	}
	return text
}

func (c *converter) formatStateBlock(s *service, f convertedService) string {
	stateful := types.Of(f.typ).Stateful && (f.typ != types.Fileset || f.settings[types.FilesetStateDirs.String()] != "")
	switch {
	case !stateful && !s.deployState:
	case !stateful && (f.typ != types.Dysnomia || slices.Contains(modulesWithoutSnapshots, s.module)):
		c.addNote(LeftOut, s.name, "deployState, because Dysnomia takes no snapshots of this service")
	case len(nodeNames(s.mappings)) > 1:
		c.addNote(Changed, s.name, "the service's data is not managed, because the service has several instances. To get snapshots, make each instance a separate service")
		if stateful {
			return "state {\nmanaged = false\n}\n"
		}
	case !stateful:
		c.addNote(ToDo, s.name, "remove the service's state block if its Dysnomia module takes no snapshots")
		return "state {}\n"
	case !s.deployState:
		c.addNote(Changed, s.name, "the service's data is now managed, and moves with the service, although Disnix had no deployState for it")
	}
	return ""
}

var modulesWithoutSnapshots = []string{types.Process, managedProcessModule, types.SystemdUnit, "axis2-webservice", "docker-container", "s6-rc-service",
	"supervisord-program", "sysvinit-script", "tomcat-webapplication", "xinetd-service"}
