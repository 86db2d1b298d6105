package config

import (
	"slices"
	"strings"
	"unicode"
)

const (
	maxDescriptionBytes = 4 << 10
	maxGroupNameBytes   = 100
)

func (r *reader) readDescription(a *attribute) string {
	text, _ := r.stringOf(a, "Takes orders.")
	if len(text) > maxDescriptionBytes {
		r.rep.fail(a.nameAt, "Shorten the description.", "the description has %d bytes; the limit is %d", len(text), maxDescriptionBytes)
	}
	return text
}

func (r *reader) readServiceGroup(a *attribute) string {
	text, _ := r.stringOf(a, "Shop/Data")
	if text == "" {
		return ""
	}
	blank := func(part string) bool { return strings.TrimSpace(part) == "" }
	switch {
	case len(text) > maxGroupNameBytes:
		r.rep.fail(a.nameAt, "Shorten the group name.", "the group has %d bytes; the limit is %d", len(text), maxGroupNameBytes)
	case slices.ContainsFunc(strings.Split(text, "/"), blank) || strings.ContainsFunc(text, unicode.IsControl):
		r.rep.fail(a.expr.Range(), `Write a group name on one line, or several names with slashes between them: group = "Shop/Data".`, "%q cannot be a group name", text)
	}
	return text
}
