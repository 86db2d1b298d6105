package compat

import (
	"cmp"
	"go/ast"
	"go/constant"
	"go/types"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// fieldsOf lists the paths in the JSON of a type, with their kinds and whether they are always there. outer are the types around it.
func fieldsOf(path string, typ types.Type, outer ...types.Type) (fields []string) {
	if slices.Contains(outer, typ) {
		return nil
	}
	outer = append(outer, typ)
	for _, method := range []string{"MarshalJSON", "MarshalText"} {
		if found, _, _ := types.LookupFieldOrMethod(typ, true, nil, method); found != nil {
			return []string{path + ": " + types.TypeString(typ, func(*types.Package) string { return "" })} // its package may move
		}
	}
	switch u := typ.Underlying().(type) {
	case *types.Pointer:
		return fieldsOf(path, u.Elem(), outer...)
	case *types.Slice:
		return fieldsOf(path+"[]", u.Elem(), outer...)
	case *types.Map:
		return fieldsOf(path+".*", u.Elem(), outer...)
	case *types.Struct:
		for i := range u.NumFields() {
			f := u.Field(i)
			name, options, _ := strings.Cut(reflect.StructTag(u.Tag(i)).Get("json"), ",")
			switch at := path + "." + cmp.Or(name, f.Name()); {
			case f.Embedded() && name == "":
				fields = append(fields, fieldsOf(path, f.Type(), outer...)...)
			case f.Exported() && name != "-":
				if strings.Contains(options, "string") {
					at += " in quotes"
				}
				if !strings.Contains(options, "omit") {
					fields = append(fields, at+" is always there")
				}
				fields = append(fields, fieldsOf(at, f.Type(), outer...)...)
			}
		}
		return fields
	default:
		return []string{path + ": " + u.String()}
	}
}

//ci:share-9
func TestJSONOfTheAPI_Long(t *testing.T) {
	t.Parallel()
	fields := func(tree string) (all []string) {
		scope := load(t, tree, 0, "./node/api")[0].Types.Scope()
		for _, name := range scope.Names() {
			if typ, ok := scope.Lookup(name).(*types.TypeName); ok && typ.Exported() {
				all = append(all, fieldsOf(name, typ.Type())...)
			}
		}
		return all
	}
	offered := fields(present)
	if !slices.Contains(offered, "Status.instances[].service: string") {
		t.Fatalf("the fields were not found: %q", offered)
	}
	isOfRequest := regexp.MustCompile(`^\w+Request\..* is always there$`).MatchString // programs write requests, so those may omit a field
	for _, gone := range unannounced(t, slices.DeleteFunc(missing(fields(release.Latest.Source(t)), offered), isOfRequest)) {
		t.Errorf("no longer as in %s: %s", release.Latest, gone)
	}
}

// printer matches the methods by which commands print their first argument as JSON, and listPrinter the functions that print their second.
var (
	printer     = regexp.MustCompile(`\.(printJSON\w*|printLine|Answer)$`)
	listPrinter = regexp.MustCompile(`^printList(OrText)?$`)
)

// documents returns the fields of the command line's JSON, by position in the source: what it passes to a printer,
// its structs with JSON tags, and its literals of map[string]any.
func documents(t *testing.T, tree string) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for _, p := range load(t, tree, packages.NeedSyntax|packages.NeedTypesInfo, "./cli/...", "./node/client/...") {
		for expr, info := range p.TypesInfo.Types {
			at := p.Fset.Position(expr.Pos()).String()
			switch expr := expr.(type) {
			case *ast.StructType:
				if strings.Contains(info.Type.String(), "json:") {
					found[at] = fieldsOf("", info.Type)
				}
			case *ast.CompositeLit:
				if info.Type.String() == "map[string]any" {
					found[at] = fieldsOfValue(p.TypesInfo, expr)
				}
			case *ast.CallExpr:
				switch name := types.ExprString(expr.Fun); {
				case printer.MatchString(name):
					found[at] = fieldsOfValue(p.TypesInfo, expr.Args[0])
				case listPrinter.MatchString(name):
					found[at] = fieldsOfValue(p.TypesInfo, expr.Args[1])
				}
			}
		}
	}
	return found
}

// fieldsOfValue is fieldsOf for an expression. The constant keys of a map literal count as fields.
func fieldsOfValue(info *types.Info, value ast.Expr) (fields []string) {
	literal, isLiteral := value.(*ast.CompositeLit)
	if _, isMap := info.TypeOf(value).(*types.Map); !isMap || !isLiteral {
		return fieldsOf("", info.TypeOf(value))
	}
	for _, element := range literal.Elts {
		pair := element.(*ast.KeyValueExpr)
		key := "*" // a computed key is data, as in any other map
		if value := info.Types[pair.Key].Value; value != nil {
			key = constant.StringVal(value)
		}
		fields = append(fields, fieldsOf("."+key, info.TypeOf(pair.Value))...)
	}
	return fields
}

// TestJSONOfTheCommandLine_Long looks for each document of the release among the present ones: they have no names.
// TestScriptOfARelease_Long sees which command prints which.
//
//ci:share-9
func TestJSONOfTheCommandLine_Long(t *testing.T) {
	t.Parallel()
	promised, offered := documents(t, release.Latest.Source(t)), documents(t, present)
	if len(promised) == 0 {
		t.Fatalf("no documents were found in %s", release.Latest)
	}
	breaks := announcedBreaks(t)
	for at, fields := range promised {
		fewest := fields
		file, _, _ := strings.Cut(filepath.Base(at), ":")
		isAnnounced := func(field string) bool { return breaks.cover(field) || breaks.cover(file+" "+field) }
		for _, other := range offered {
			if gone := slices.DeleteFunc(missing(fields, other), isAnnounced); len(gone) < len(fewest) {
				fewest = gone
			}
		}
		if len(fewest) > 0 {
			t.Errorf("the JSON of %s has lost %q", at, fewest)
		}
	}
}
