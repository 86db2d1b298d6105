package config

import (
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Some attributes of self and dep exist only if the service refers to them by name. So an expression that uses a whole object, such as
// jsonencode(dep.db), keeps its value when a release adds an attribute.

type attributeReference struct{ alias, attribute string }

// ReadsState reports whether an expression of the service names self.state.
func (s *Service) ReadsState() bool { return s.Reads("", types.ProcessState) }

// Reads reports whether an expression of the service refers to an attribute of a dependency: directly, through a local value, or in a loop over
// dep.ALIAS.all.
func (s *Service) Reads(alias, attribute string) bool {
	if s.reads != nil {
		return s.reads[attributeReference{alias, attribute}]
	}
	return s.findAttributeReferences()[attributeReference{alias, attribute}]
}

// ReadsAny reports whether the service refers to any of a dependency's given attributes. A reference with a computed alias also counts.
func (s *Service) ReadsAny(alias string, attributes ...string) bool {
	return slices.ContainsFunc(attributes, func(name string) bool { return s.Reads(alias, name) || s.Reads(computedKeyWildcard, name) })
}

// ReadsAddress reports whether a dependency's address may end up in a value of the service. If that is uncertain, it returns true.
func (s *Service) ReadsAddress(alias string) bool {
	return s.ReadsAny(alias, "host", "port", "address", types.LoginURL, types.ReadURL, "all", computedKeyWildcard)
}

func (s *Service) findAttributeReferences() map[attributeReference]bool {
	found := map[attributeReference]bool{}
	for _, e := range s.Expressions() {
		node, ok := e.(hclsyntax.Node)
		if !ok || syntax.IsLiteral(e) {
			continue
		}
		for _, t := range syntax.Variables(e) {
			if path := append(stepsOf(t), step{name: computedKeyWildcard}); path[0].name == "dep" && len(t) <= 2 {
				found[attributeReference{path[1].name, computedKeyWildcard}] = true
			}
		}
		l := loopBindings{map[string][]string{}, map[*hclsyntax.AnonSymbolExpr][]string{}}
		_ = hclsyntax.VisitAll(node, func(n hclsyntax.Node) hcl.Diagnostics {
			l.recordLoopVariable(n)
			switch path := l.referencePath(n, maxReferenceNesting); {
			case len(path) > 1 && path[0] == "self":
				found[attributeReference{"", path[1]}] = true
			case len(path) > 4 && path[0] == "dep" && path[2] == "all":
				found[attributeReference{path[1], path[4]}], found[attributeReference{path[1], "all"}] = true, true
			case len(path) > 2 && path[0] == "dep":
				found[attributeReference{path[1], path[2]}] = true
			}
			return nil
		})
	}
	return found
}

const (
	maxReferenceNesting    = 16  // deepest nesting of parentheses, locals and indexes around a reference
	maxReferencePathLength = 5   // the longest reference is dep.ALIAS.all[N].ATTRIBUTE
	computedKeyWildcard    = "*" // stands for a computed key or index in a reference
)

// loopBindings maps the variables of for expressions, and the elements of splats, to the references that they iterate over.
type loopBindings struct {
	variables map[string][]string
	elements  map[*hclsyntax.AnonSymbolExpr][]string
}

func (l loopBindings) recordLoopVariable(n hclsyntax.Node) {
	switch n := n.(type) {
	case *hclsyntax.ForExpr:
		l.variables[n.ValVar] = appendReferenceSteps(l.referencePath(n.CollExpr, maxReferenceNesting), step{name: computedKeyWildcard})
	case *hclsyntax.SplatExpr:
		l.elements[n.Item] = appendReferenceSteps(l.referencePath(n.Source, maxReferenceNesting), step{name: computedKeyWildcard})
	}
}

// referencePath returns the first steps of the reference n, such as dep, db, host. It returns nil if n is not a reference.
func (l loopBindings) referencePath(n hclsyntax.Node, depth int) []string {
	if depth == 0 {
		return nil
	}
	switch n := n.(type) {
	case *hclsyntax.ScopeTraversalExpr:
		root := l.variables[n.Traversal.RootName()]
		if root == nil {
			root = []string{n.Traversal.RootName()}
		}
		return appendReferenceSteps(root, stepsOf(n.Traversal)[1:]...)
	case *hclsyntax.RelativeTraversalExpr:
		return appendReferenceSteps(l.referencePath(n.Source, depth-1), stepsOf(n.Traversal)...)
	case *hclsyntax.IndexExpr:
		return appendReferenceSteps(l.referencePath(n.Collection, depth-1), step{name: computedKeyWildcard})
	case *hclsyntax.ParenthesesExpr:
		return l.referencePath(n.Expression, depth-1)
	case *hclsyntax.TemplateWrapExpr:
		return l.referencePath(n.Wrapped, depth-1)
	case *hclsyntax.AnonSymbolExpr:
		return l.elements[n]
	}
	return nil
}

func appendReferenceSteps(path []string, steps ...step) []string {
	if path == nil {
		return nil
	}
	path = slices.Clone(path)
	for _, s := range steps[:min(len(steps), maxReferencePathLength-len(path))] {
		path = append(path, s.name)
	}
	return path
}
