package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestCBORKeysAreUnique: the encoder silently drops all fields of a struct that share a key.
func TestCBORKeysAreUnique(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("model/state/*.go")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	positions := token.NewFileSet()
	for _, name := range files {
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		testkit.Check(t, err)
		for node := range ast.Preorder(file) {
			fields, ok := node.(*ast.FieldList)
			if !ok {
				continue
			}
			taken := map[string]bool{}
			for _, f := range fields.List {
				if f.Tag == nil {
					continue
				}
				key, _, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("cbor"), ",")
				if taken[key] {
					t.Errorf("%s: the key %s is taken", positions.Position(f.Pos()), key)
				}
				taken[key] = key != "" && key != "-"
			}
		}
	}
}
