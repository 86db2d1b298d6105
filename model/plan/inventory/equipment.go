package inventory

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Equipment lists the software that a service needs on the nodes where it may run.
type Equipment struct {
	service, serviceType                   string
	needsContainerRuntime, needsPostgreSQL bool
	programs                               map[string]string // required programs, by the text of their requirement
	pins                                   []string          // names of the nodes that the service is pinned to; nil allows any node
}

func requiredSoftwareOf(m *config.Model, svc *config.Service) Equipment {
	e := Equipment{service: svc.Name, serviceType: svc.Type, needsContainerRuntime: svc.IsContainer(), needsPostgreSQL: svc.Type == types.PostgreSQLServer && !svc.HasImage(),
		programs: map[string]string{}, pins: m.Distribution.Pin[svc.Name]}
	for _, r := range svc.Requires {
		e.programs[r.String()] = r.Program
	}
	return e
}

// EquipmentForFailover returns the software that each service of a model needs on a node. It skips jobs and the excluded services.
func EquipmentForFailover(m *config.Model, excluded []string) (all []Equipment) {
	for _, svc := range m.Services {
		if svc.Type != types.Job && !slices.Contains(excluded, svc.Name) {
			all = append(all, requiredSoftwareOf(m, svc))
		}
	}
	return all
}

var osPackageByServiceType = map[string]string{types.PostgreSQL: ospackage.PostgreSQL, types.MySQL: "mariadb-server", types.Redis: "redis-server",
	types.Git: "git", types.Subversion: "subversion"}

func (e Equipment) missingPackagesOn(n state.Node) (packages []string) {
	switch {
	case e.needsContainerRuntime && !n.RunsContainers():
		packages = append(packages, ospackage.Runtime)
	case e.needsPostgreSQL && len(types.Installations(n.Attributes)) == 0:
		packages = append(packages, ospackage.PostgreSQL)
	case e.serviceType == types.Mirror && lacksMirrorPackages(n):
		packages = append(packages, MirrorPackages...)
	case osPackageByServiceType[e.serviceType] != "" && !slices.Contains(strings.Split(n.Attributes[state.AttrModules], ","), e.serviceType):
		packages = append(packages, osPackageByServiceType[e.serviceType])
	}
	for lacking := range strings.SplitSeq(n.Attributes[state.AttrLacks], ", ") {
		if program, required := e.programs[lacking]; required {
			packages = append(packages, ospackage.Of(program))
		}
	}
	return packages
}

// findNodesWithSoftware returns the eligible nodes that have the required software, and the command that installs it on the rest, or "" if none lacks it.
func (e Equipment) findNodesWithSoftware(s *state.State) (equipped []string, install string) {
	var packages, nodes []string
	for _, n := range s.Nodes.All() {
		if !n.Takes() || len(n.Systems) > 0 && !slices.Contains(e.pins, n.Name) || e.pins != nil && !slices.Contains(e.pins, n.Name) {
			continue
		}
		if missing := e.missingPackagesOn(n); len(missing) > 0 {
			packages, nodes = append(packages, missing...), append(nodes, n.Name)
		} else {
			equipped = append(equipped, n.Name)
		}
	}
	if len(nodes) > 0 {
		install = ospackage.Command(packages, nodes...)
	}
	return equipped, install
}

const installHintPrefix = "To install what is missing: "

// WithInstallHints adds to each service's error a hint with the command that installs the software which nodes lack for that service.
func WithInstallHints(s *state.State, m *config.Model, diags config.Diagnostics) config.Diagnostics {
	for _, svc := range m.Services {
		at := config.Problem(svc.Range, "", "").Subject
		i := slices.IndexFunc(diags, func(d config.Diagnostic) bool { return d.Subject == at && d.Severity == config.SeverityError })
		if i < 0 {
			continue
		}
		if _, install := requiredSoftwareOf(m, svc).findNodesWithSoftware(s); install != "" {
			diags[i].Hint = strings.TrimSpace(diags[i].Hint + " " + installHintPrefix + install)
		}
	}
	return diags
}

// Stranded lists services that cannot fail over, because only one node has the software that they need.
type Stranded struct {
	Services []string
	Node     string // name of the only node with the software
	Install  string // the command that installs the software on the other nodes
}

// StrandedServices returns the services that cannot fail over for lack of software, grouped by their node and the missing packages.
func StrandedServices(s *state.State, needs []Equipment) (all []Stranded) {
	for _, e := range needs {
		equipped, install := e.findNodesWithSoftware(s)
		if len(equipped) != 1 || install == "" {
			continue
		}
		i := slices.IndexFunc(all, func(x Stranded) bool { return x.Node == equipped[0] && x.Install == install })
		if i < 0 {
			i, all = len(all), append(all, Stranded{Node: equipped[0], Install: install})
		}
		all[i].Services = append(all[i].Services, e.service)
	}
	return all
}

// Message tells the user which services cannot fail over, and why.
func (x Stranded) Message() string {
	return strings.Join(x.Services, ", ") + " cannot fail over: all nodes except " + x.Node + " lack a required program"
}

// Warning returns Message, followed by the command that installs the missing software.
func (x Stranded) Warning() string { return x.Message() + ". " + installHintPrefix + x.Install }

// AttrNoMirror is a node attribute that says why the node cannot store a mirror although MirrorPackages are installed. Models cannot read it.
const AttrNoMirror = "isonomia_no_mirror"

// MirrorPackages are the operating system packages that a node needs to store a mirror.
var MirrorPackages = []string{"drbd-utils", "xfsprogs"}

func lacksMirrorPackages(n state.Node) bool {
	return n.Attributes[state.AttrModules] != "" && !query.NodeAnnounces(n, state.AttrModules, types.Mirror) && n.Attributes[AttrNoMirror] == ""
}
