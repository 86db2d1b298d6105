package config

import (
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Some attributes exist only for a service that names them. So an expression that takes a whole instance, such as
// jsonencode(dep.db), keeps its value when a release adds one.

// reading is dep.ALIAS.ATTRIBUTE or, without an alias, self.ATTRIBUTE.
type reading struct{ alias, attribute string }

// ReadsState reports whether an expression of the service names self.state.
func (s *Service) ReadsState() bool { return s.Reads("", types.ProcessState) }

// Reads reports whether an expression of the service names an attribute of a dependency: directly, through a local, or in
// a loop over dep.ALIAS.all.
func (s *Service) Reads(alias, attribute string) bool {
	if s.reads != nil {
		return s.reads[reading{alias, attribute}]
	}
	return s.readings()[reading{alias, attribute}]
}

// ReadsAny is Reads for several attributes. It also counts a reference whose alias is computed.
func (s *Service) ReadsAny(alias string, attributes ...string) bool {
	return slices.ContainsFunc(attributes, func(name string) bool { return s.Reads(alias, name) || s.Reads(anyElement, name) })
}

// ReadsAddress reports whether the address of a dependency may end up in a value of the service. In doubt it does.
func (s *Service) ReadsAddress(alias string) bool {
	return s.ReadsAny(alias, "host", "port", "address", types.LoginURL, types.ReadURL, "all", anyElement)
}

func (s *Service) readings() map[reading]bool {
	found := map[reading]bool{}
	for _, e := range s.Expressions() {
		node, ok := e.(hclsyntax.Node)
		if !ok || syntax.IsLiteral(e) {
			continue
		}
		for _, t := range syntax.Variables(e) {
			if path := append(stepsOf(t), step{name: anyElement}); path[0].name == "dep" && len(t) <= 2 {
				found[reading{path[1].name, anyElement}] = true
			}
		}
		l := loops{map[string][]string{}, map[*hclsyntax.AnonSymbolExpr][]string{}}
		_ = hclsyntax.VisitAll(node, func(n hclsyntax.Node) hcl.Diagnostics {
			l.enter(n)
			switch path := l.path(n, maxPathDepth); {
			case len(path) > 1 && path[0] == "self":
				found[reading{"", path[1]}] = true
			case len(path) > 4 && path[0] == "dep" && path[2] == "all":
				found[reading{path[1], path[4]}], found[reading{path[1], "all"}] = true, true
			case len(path) > 2 && path[0] == "dep":
				found[reading{path[1], path[2]}] = true
			}
			return nil
		})
	}
	return found
}

const (
	maxPathDepth = 16  // parentheses, locals and indexes around a reference
	maxPathSteps = 5   // dep.ALIAS.all[N].ATTRIBUTE
	anyElement   = "*" // a step that is not written out
)

// loops has the paths that the variables of for expressions and the elements of splats stand for.
type loops struct {
	variables map[string][]string
	elements  map[*hclsyntax.AnonSymbolExpr][]string
}

func (l loops) enter(n hclsyntax.Node) {
	switch n := n.(type) {
	case *hclsyntax.ForExpr:
		l.variables[n.ValVar] = extend(l.path(n.CollExpr, maxPathDepth), step{name: anyElement})
	case *hclsyntax.SplatExpr:
		l.elements[n.Item] = extend(l.path(n.Source, maxPathDepth), step{name: anyElement})
	}
}

// path returns the first steps of the reference that n is; nil if it is none.
func (l loops) path(n hclsyntax.Node, depth int) []string {
	if depth == 0 {
		return nil
	}
	switch n := n.(type) {
	case *hclsyntax.ScopeTraversalExpr:
		root := l.variables[n.Traversal.RootName()]
		if root == nil {
			root = []string{n.Traversal.RootName()}
		}
		return extend(root, stepsOf(n.Traversal)[1:]...)
	case *hclsyntax.RelativeTraversalExpr:
		return extend(l.path(n.Source, depth-1), stepsOf(n.Traversal)...)
	case *hclsyntax.IndexExpr:
		return extend(l.path(n.Collection, depth-1), step{name: anyElement})
	case *hclsyntax.ParenthesesExpr:
		return l.path(n.Expression, depth-1)
	case *hclsyntax.TemplateWrapExpr:
		return l.path(n.Wrapped, depth-1)
	case *hclsyntax.AnonSymbolExpr:
		return l.elements[n]
	}
	return nil
}

func extend(path []string, steps ...step) []string {
	if path == nil {
		return nil
	}
	path = slices.Clone(path)
	for _, s := range steps[:min(len(steps), maxPathSteps-len(path))] {
		path = append(path, s.name)
	}
	return path
}
