package server

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/ospackage"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

var callLookAgain = rpc.Call[rpc.None, rpc.None]{Pattern: "POST /look-again", From: rpc.Managers, Idempotent: true, Timeout: 4 * time.Second}

// composeError refuses a model that parses, and does not suit the nodes as State describes them.
type composeError struct{ error }

func (e composeError) Unwrap() error { return e.error }

// probeNodes has the nodes bring their facts in State up to date. Those that do not answer keep theirs.
func (n *Server) probeNodes(ctx context.Context, s *state.State) {
	up := slices.DeleteFunc(nodesByName(s), func(id string) bool { return !s.Nodes.At(id).Takes() })
	callLookAgain.OnEach(ctx, n.present, up, rpc.None{}, n.lookAgain)
}

func (n *Server) lookAgain(ctx context.Context, _ rpc.None) (rpc.None, error) {
	if n.cfg.LookAgain == nil {
		return rpc.None{}, nil
	}
	return rpc.None{}, n.cfg.LookAgain(ctx)
}

func sameAttributes(before, after *state.State) bool {
	for id, n := range after.Nodes.All() {
		if !maps.Equal(n.Attributes, before.Nodes.At(id).Attributes) {
			return false
		}
	}
	return true
}

// withInstallHints adds to the refusal of a service the command that installs what nodes lack for it.
func withInstallHints(s *state.State, m *config.Model, diags config.Diagnostics) config.Diagnostics {
	for _, svc := range m.Services {
		at := config.Problem(svc.Range, "", "").Subject
		i := slices.IndexFunc(diags, func(d config.Diagnostic) bool { return d.Subject == at && d.Severity == config.SeverityError })
		if i < 0 {
			continue
		}
		if lack := lackOf(s, m, svc); len(lack.nodes) > 0 {
			diags[i].Hint = strings.TrimSpace(diags[i].Hint + " " + lack.hint())
		}
	}
	return diags
}

// strandedWarnings names the services that cannot fail over, because all nodes but one lack a package.
func strandedWarnings(s *state.State, m *config.Model) (warnings []string) {
	byCause := map[string][]string{}
	for _, svc := range m.Services {
		if lack := lackOf(s, m, svc); len(lack.equipped) == 1 && len(lack.nodes) > 0 && svc.Type != types.Job {
			cause := "all nodes but " + lack.equipped[0] + " lack a program. " + lack.hint()
			byCause[cause] = append(byCause[cause], svc.Name)
		}
	}
	for _, cause := range state.SortedKeys(byCause) {
		warnings = append(warnings, strings.Join(byCause[cause], ", ")+" cannot fail over: "+cause)
	}
	return warnings
}

// packageLack divides the nodes that a service may use into those that lack packages for it, and the equipped ones.
type packageLack struct{ packages, nodes, equipped []string }

func lackOf(s *state.State, m *config.Model, svc *config.Service) (l packageLack) {
	pins, pinned := m.Distribution.Pin[svc.Name]
	for _, n := range s.Nodes.All() {
		if !n.Takes() || pinned && !slices.Contains(pins, n.Name) {
			continue
		}
		if lacks := packagesLacking(svc, n); len(lacks) > 0 {
			l.packages, l.nodes = append(l.packages, lacks...), append(l.nodes, n.Name)
		} else {
			l.equipped = append(l.equipped, n.Name)
		}
	}
	return l
}

func (l packageLack) hint() string {
	return "To install what is missing: " + ospackage.Command(l.packages, l.nodes...)
}

var packageOfType = map[string]string{types.PostgreSQL: ospackage.PostgreSQL, types.MySQL: "mariadb-server", types.Redis: "redis-server",
	types.Git: "git", types.Subversion: "subversion"}

// packagesLacking returns the packages that a service needs and that a node has announced to be without.
func packagesLacking(svc *config.Service, n state.Node) (packages []string) {
	hasModule := slices.Contains(strings.Split(n.Attributes[state.AttrModules], ","), svc.Type)
	switch {
	case svc.IsContainer() && !n.RunsContainers():
		packages = append(packages, ospackage.Runtime)
	case svc.Type == types.PostgreSQLServer && !svc.HasImage() && len(types.Installations(n.Attributes)) == 0:
		packages = append(packages, ospackage.PostgreSQL)
	case packageOfType[svc.Type] != "" && !hasModule:
		packages = append(packages, packageOfType[svc.Type])
	}
	for _, r := range svc.Requires {
		if slices.Contains(strings.Split(n.Attributes[state.AttrLacks], ", "), r.String()) {
			packages = append(packages, ospackage.Of(r.Program))
		}
	}
	return packages
}
