package openapi

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/internal/api/route"
)

// Markdown returns a table of the routes, with a heading row for each group.
func Markdown(groups []route.Group) string {
	var b strings.Builder
	b.WriteString("| route | role | purpose | parameters and body | answer |\n|---|---|---|---|---|\n")
	for _, group := range groups {
		fmt.Fprintf(&b, "| **%s** | | | | |\n", group.Name)
		for _, rt := range public(group) {
			purpose := strings.TrimSpace(rt.Summary + ". " + rt.Details)
			fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", rt.Pattern, leastRole[rt.Right], purpose, inputCell(rt), contentCell(rt.Answer))
		}
	}
	return b.String()
}

func inputCell(rt route.Route) string {
	var parts []string
	for _, p := range rt.Params {
		switch {
		case p.In == route.InHeader:
			parts = append(parts, "header `"+p.Name+"`")
		case p.In == route.InQuery && p.Type.Kind() == reflect.Bool:
			parts = append(parts, "`"+p.Name+"=1`")
		case p.In == route.InQuery:
			parts = append(parts, "`"+p.Name+"`")
		}
	}
	if body := contentCell(rt.Body); body != "" {
		parts = append(parts, body)
	}
	return strings.Join(parts, ", ")
}

func contentCell(c route.Content) string {
	switch {
	case c.Type == nil:
		return c.Description
	case slices.Contains(c.Media, route.MediaStream):
		return "stream of `" + c.Type.Name() + "`"
	case c.Type.Name() != "":
		return "`" + c.Type.Name() + "`"
	case c.Type.Kind() == reflect.Slice:
		return "list of `" + c.Type.Elem().Name() + "`"
	case c.Type.Kind() == reflect.Map:
		return "an object"
	}
	return "`{}`"
}
