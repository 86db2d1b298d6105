package plan

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Equipment is what a service needs installed on the nodes that it may use.
type Equipment struct {
	service, serviceType string
	runtime, postgreSQL  bool
	programs             map[string]string // by the text of the requirement
	pins                 []string          // nil = any node
}

func equipmentOf(m *config.Model, svc *config.Service) Equipment {
	e := Equipment{service: svc.Name, serviceType: svc.Type, runtime: svc.IsContainer(), postgreSQL: svc.Type == types.PostgreSQLServer && !svc.HasImage(),
		programs: map[string]string{}, pins: m.Distribution.Pin[svc.Name]}
	for _, r := range svc.Requires {
		e.programs[r.String()] = r.Program
	}
	return e
}

// EquipmentForFailover returns the Equipment of a model's services, without jobs and the excluded ones.
func EquipmentForFailover(m *config.Model, excluded []string) (all []Equipment) {
	for _, svc := range m.Services {
		if svc.Type != types.Job && !slices.Contains(excluded, svc.Name) {
			all = append(all, equipmentOf(m, svc))
		}
	}
	return all
}

var packageOfType = map[string]string{types.PostgreSQL: ospackage.PostgreSQL, types.MySQL: "mariadb-server", types.Redis: "redis-server",
	types.Git: "git", types.Subversion: "subversion"}

// missingOn returns the packages that a node has announced to be without.
func (e Equipment) missingOn(n state.Node) (packages []string) {
	switch {
	case e.runtime && !n.RunsContainers():
		packages = append(packages, ospackage.Runtime)
	case e.postgreSQL && len(types.Installations(n.Attributes)) == 0:
		packages = append(packages, ospackage.PostgreSQL)
	case e.serviceType == types.Mirror && lacksMirrorPackages(n):
		packages = append(packages, mirrorPackages...)
	case packageOfType[e.serviceType] != "" && !slices.Contains(strings.Split(n.Attributes[state.AttrModules], ","), e.serviceType):
		packages = append(packages, packageOfType[e.serviceType])
	}
	for lacking := range strings.SplitSeq(n.Attributes[state.AttrLacks], ", ") {
		if program, required := e.programs[lacking]; required {
			packages = append(packages, ospackage.Of(program))
		}
	}
	return packages
}

// survey returns the usable nodes that have the equipment, and the command that installs it on the others; "" if there are none.
func (e Equipment) survey(s *state.State) (equipped []string, install string) {
	var packages, nodes []string
	for _, n := range s.Nodes.All() {
		if !n.Takes() || len(n.Systems) > 0 && !slices.Contains(e.pins, n.Name) || e.pins != nil && !slices.Contains(e.pins, n.Name) {
			continue
		}
		if missing := e.missingOn(n); len(missing) > 0 {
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

const installHint = "To install what is missing: "

// WithInstallHints adds to the refusal of a service the command that installs what nodes lack for it.
func WithInstallHints(s *state.State, m *config.Model, diags config.Diagnostics) config.Diagnostics {
	for _, svc := range m.Services {
		at := config.Problem(svc.Range, "", "").Subject
		i := slices.IndexFunc(diags, func(d config.Diagnostic) bool { return d.Subject == at && d.Severity == config.SeverityError })
		if i < 0 {
			continue
		}
		if _, install := equipmentOf(m, svc).survey(s); install != "" {
			diags[i].Hint = strings.TrimSpace(diags[i].Hint + " " + installHint + install)
		}
	}
	return diags
}

// Stranded are services that cannot fail over, because all nodes but one lack a package.
type Stranded struct {
	Services []string
	Node     string // the name of that one
	Install  string // the command that equips the others
}

// StrandedServices returns one Stranded for each cause.
func StrandedServices(s *state.State, needs []Equipment) (all []Stranded) {
	for _, e := range needs {
		equipped, install := e.survey(s)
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

// Message says what is wrong.
func (x Stranded) Message() string {
	return strings.Join(x.Services, ", ") + " cannot fail over: all nodes except " + x.Node + " lack a required program"
}

// Warning is the Message and what to do.
func (x Stranded) Warning() string { return x.Message() + ". " + installHint + x.Install }
