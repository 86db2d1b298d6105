package testkit

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"strings"
	"testing"
)

// GeneratedSections matches everything from the first third-level heading of a Markdown page to the end of the page.
const GeneratedSections = `(?ms)^### .*`

// ConstantGroup is a const declaration. Doc is its comment, as one line.
type ConstantGroup struct {
	Doc       string
	Constants []Constant
}

// Constant is a string constant. Doc is its comment, as one line.
type Constant struct{ Value, Doc string }

// DocumentedConstants returns the const declarations of a Go file, in order. The test fails unless the file has constants,
// each constant is a string literal, and each constant and each declaration has a comment.
func DocumentedConstants(t testing.TB, path string) (groups []ConstantGroup) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	for _, declaration := range file.Decls {
		block, ok := declaration.(*ast.GenDecl)
		if !ok || block.Tok != token.CONST {
			continue
		}
		group := ConstantGroup{Doc: commentAsOneLine(block.Doc)}
		if group.Doc == "" {
			t.Fatalf("%s: a const declaration has no comment", path)
		}
		for _, spec := range block.Specs {
			group.Constants = append(group.Constants, parseDocumentedConstant(t, path, spec.(*ast.ValueSpec)))
		}
		groups = append(groups, group)
	}
	if len(groups) == 0 {
		t.Fatalf("%s has no constants", path)
	}
	return groups
}

func parseDocumentedConstant(t testing.TB, path string, spec *ast.ValueSpec) Constant {
	t.Helper()
	var quoted string
	if len(spec.Values) == 1 {
		if literal, ok := spec.Values[0].(*ast.BasicLit); ok {
			quoted = literal.Value
		}
	}
	value, err := strconv.Unquote(quoted)
	doc := commentAsOneLine(spec.Doc)
	if err != nil || doc == "" {
		t.Fatalf("%s: %s must be a string literal with a comment above it", path, spec.Names[0])
	}
	return Constant{Value: value, Doc: doc}
}

func commentAsOneLine(comment *ast.CommentGroup) string {
	return strings.Join(strings.Fields(comment.Text()), " ")
}
