package config

import (
	"slices"
	"strings"
	"unicode"
)

const (
	maxDescription = 4 << 10 // bytes
	maxGroup       = 100     // bytes
)

// description reads what a service says about itself for people.
func (r *reader) description(a *attribute) string {
	text, _ := r.stringOf(a, "Takes orders.")
	if len(text) > maxDescription {
		r.rep.fail(a.nameAt, "Shorten the description.", "the description has %d bytes; the limit is %d", len(text), maxDescription)
	}
	return text
}

// group reads a path of groups.
func (r *reader) group(a *attribute) string {
	text, _ := r.stringOf(a, "Shop/Data")
	if text == "" {
		return ""
	}
	blank := func(part string) bool { return strings.TrimSpace(part) == "" }
	switch {
	case len(text) > maxGroup:
		r.rep.fail(a.nameAt, "Shorten the group name.", "the group has %d bytes; the limit is %d", len(text), maxGroup)
	case slices.ContainsFunc(strings.Split(text, "/"), blank) || strings.ContainsFunc(text, unicode.IsControl):
		r.rep.fail(a.expr.Range(), `Write a group name on one line, or several names with slashes between them: group = "Shop/Data".`, "%q cannot be a group name", text)
	}
	return text
}
