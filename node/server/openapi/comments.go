package openapi

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

// packageSource holds what reflection cannot tell about a Go package: its doc comments and constants.
type packageSource struct {
	comments  map[string]string // doc comments, keyed by "Type" or "Type.Field"
	constants []literalConstant
}

type literalConstant struct {
	name, typeName, value, comment string
}

func readPackageSource(dir string) (*packageSource, error) {
	s := &packageSource{comments: map[string]string{}}
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return s, err
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return s, err
		}
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok {
				s.addDeclaration(decl)
			}
		}
	}
	return s, nil
}

func (s *packageSource) addDeclaration(decl *ast.GenDecl) {
	for _, spec := range decl.Specs {
		switch decl.Tok {
		case token.TYPE:
			s.addType(spec.(*ast.TypeSpec), decl.Doc)
		case token.CONST:
			s.addConstants(spec.(*ast.ValueSpec))
		}
	}
}

func (s *packageSource) addType(spec *ast.TypeSpec, doc *ast.CommentGroup) {
	s.comments[spec.Name.Name] = joinComments(doc, spec.Doc)
	if structure, ok := spec.Type.(*ast.StructType); ok {
		for _, field := range structure.Fields.List {
			for _, name := range field.Names {
				s.comments[spec.Name.Name+"."+name.Name] = joinComments(field.Doc, field.Comment)
			}
		}
	}
}

func (s *packageSource) addConstants(spec *ast.ValueSpec) {
	for i, value := range spec.Values {
		literal, ok := value.(*ast.BasicLit)
		if !ok || !spec.Names[i].IsExported() {
			continue
		}
		c := literalConstant{name: spec.Names[i].Name, value: literal.Value, comment: joinComments(spec.Doc, spec.Comment)}
		if text, err := strconv.Unquote(c.value); err == nil {
			c.value = text
		}
		if typeName, ok := spec.Type.(*ast.Ident); ok {
			c.typeName = typeName.Name
		}
		s.constants = append(s.constants, c)
	}
}

func joinComments(above, beside *ast.CommentGroup) string {
	return strings.Join(strings.Fields(above.Text()+" "+beside.Text()), " ")
}

func (s *packageSource) constantsWhere(match func(literalConstant) bool) []literalConstant {
	var found []literalConstant
	for _, c := range s.constants {
		if match(c) {
			found = append(found, c)
		}
	}
	return found
}

var (
	goNamePattern = regexp.MustCompile(`\b[A-Z]\w+(\.[A-Z]\w*)?`)
	goNilPattern  = regexp.MustCompile(`\bnil\b`)
)

// replaceGoNames rewrites a doc comment for API users: constants become their values, and fields of t their JSON names. A field that is named like a
// type is replaced only in its own comment.
func (s *packageSource) replaceGoNames(comment string, t reflect.Type, ownField string) string {
	comment = goNilPattern.ReplaceAllString(comment, "not set")
	return goNamePattern.ReplaceAllStringFunc(comment, func(word string) string {
		if found := s.constantsWhere(func(c literalConstant) bool { return c.name == word }); found != nil && word != strings.ToUpper(word) {
			return "`" + found[0].value + "`"
		}
		if _, isType := s.comments[word]; t.Kind() != reflect.Struct || isType && word != ownField {
			return word
		}
		if field, ok := t.FieldByName(word); ok {
			name, _ := jsonTag(field)
			return "`" + name + "`"
		}
		return word
	})
}
