package config

import (
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config/language"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// shapes has the schema of each block, with the field what left empty.
var shapes = func() map[string]schema {
	out := map[string]schema{}
	for name, b := range language.Blocks {
		s := schema{open: b.Any.Name != "", blocks: map[string]string{}}
		for _, a := range b.Attributes {
			s.attrs = append(s.attrs, a.Name)
		}
		for _, inner := range b.Blocks {
			s.blocks[inner[strings.LastIndexByte(inner, ' ')+1:]] = language.Blocks[inner].Label
		}
		out[name] = s
	}
	return out
}()

// shape returns what may be in a block, by its name in package language. what is the block in messages.
func shape(name, what string) schema {
	s := shapes[name]
	s.what = what
	return s
}

// Types returns the names of all types of services.
func Types() []string { return types.Names() }
