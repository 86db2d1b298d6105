package ingress

import (
	"slices"
	"strconv"
	"strings"
)

// match is what a site makes of a request's path.
type match struct {
	rule *rule  // nil if none matches
	rest string // what follows its prefix, as the client wrote it
	// guards are the rules under which some service might read the path. The request must pass them all.
	guards []*rule
}

// match takes a path as the client wrote it. It is not ok if ".." could lead from one rule to another.
func (s *site) match(path string) (m match, ok bool) {
	if len(s.rules) == 1 && s.rules[0].ignoresPath() {
		return match{s.rules[0], path, s.rules}, true
	}
	readings, ok := looseReadings(path)
	if !ok {
		return match{}, false
	}
	certain := 0 // so many segments mean the same to every service
	for _, r := range s.rules {
		if rest, found := r.cut(path); found {
			if m.rule == nil {
				m.rule, m.rest = r, rest
			}
			if r.Exact && path == r.escaped+r.finalSlash() {
				certain = len(r.loose) + 1 // also that none follows
				break
			}
			if path[:len(path)-len(rest)] == r.escaped {
				certain = len(r.loose)
				break
			}
		}
	}
	for _, r := range s.rules {
		if r == m.rule || len(r.loose) >= certain && slices.ContainsFunc(readings, r.covers) {
			m.guards = append(m.guards, r)
		}
	}
	return m, true
}

// cut removes the rule's prefix from a path. As in RFC 3986, %61 is "a", but %2F is no separator.
func (r *rule) cut(path string) (rest string, found bool) {
	for _, want := range r.segments {
		if path == "" {
			return "", false
		}
		segment, _, _ := strings.Cut(path[1:], "/")
		if unescape(segment) != want {
			return "", false
		}
		path = path[1+len(segment):]
	}
	if r.Exact {
		return "", path == r.finalSlash()
	}
	return path, true
}

// ignoresPath reports whether all paths are the same to the rule. A server that authenticates may have rules for them.
func (r *rule) ignoresPath() bool { return r.escaped == "" && !r.Exact && r.Auth == nil }

func (r *rule) finalSlash() string {
	if strings.HasSuffix(r.Prefix, "/") {
		return "/"
	}
	return ""
}

func (r *rule) covers(reading []string) bool {
	if r.Exact {
		return slices.Equal(reading, r.loose)
	}
	return len(reading) >= len(r.loose) && slices.Equal(reading[:len(r.loose)], r.loose)
}

// looseReadings returns the segments that the most forgiving services find in a path.
func looseReadings(path string) (readings [][]string, ok bool) {
	spellings := []string{path}
	if strings.Contains(path, ";") { // servlet containers drop parameters before they decode
		segments := strings.Split(path, "/")
		for i := range segments {
			segments[i], _, _ = strings.Cut(segments[i], ";")
		}
		spellings = append(spellings, strings.Join(segments, "/"))
	}
	if rest := strings.TrimLeft(path, `/\`); len(path)-len(rest) > 1 { // a URL parser takes //a/b as the path /b on the host a
		for _, separators := range []string{`/`, `/\`} {
			if i := strings.IndexAny(rest, separators); i >= 0 {
				spellings = append(spellings, rest[i:])
			}
		}
	}
	for _, spelling := range spellings {
		segments, ok := looseSegments(spelling)
		if !ok {
			return nil, false
		}
		readings = append(readings, segments)
	}
	return readings, true
}

// looseSegments decodes twice, splits at both kinds of slash, and ignores case, parameters, padding and empty segments.
func looseSegments(path string) (segments []string, ok bool) {
	path = strings.ToLower(strings.ToUpper(unescape(unescape(path))))
	for segment := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' || r == '\\' }) {
		if i := strings.IndexAny(segment, ";?#\x00"); i >= 0 {
			segment = segment[:i]
		}
		if segment = strings.TrimSpace(segment); segment == ".." {
			return nil, false
		}
		if segment = strings.TrimRight(segment, ". "); segment != "" {
			segments = append(segments, segment)
		}
	}
	return segments, true
}

// unescape decodes percent signs, and keeps those that encode nothing.
func unescape(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}
	decoded := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c == '%' && i+2 < len(text) {
			if n, err := strconv.ParseUint(text[i+1:i+3], 16, 8); err == nil {
				c, i = byte(n), i+2
			}
		}
		decoded = append(decoded, c)
	}
	return string(decoded)
}

// location returns where a rule with a redirect leads, without the query.
func (m match) location() string {
	if m.rest == "" || m.rest == "/" && m.rule.escaped == "" {
		return m.rule.Redirect
	}
	if base := strings.TrimSuffix(m.rule.Redirect, "/"); base != "" {
		return base + m.rest
	}
	return "/" + strings.TrimLeft(m.rest, `/\`) // two slashes would name another host
}
