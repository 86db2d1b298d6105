package ingress

import (
	"slices"
	"strconv"
	"strings"
)

type pathMatch struct {
	rule *pathRule // the rule that serves the path; nil if none matches
	rest string    // the path after the rule's prefix, as the client wrote it
	// guards are all rules that could apply, depending on how a service normalises the path. The request must pass the access checks of each.
	guards []*pathRule
}

// matchPathRules finds the rules for a raw request path. ok is false if the path contains "..", which could escape from one rule to another.
func (s *site) matchPathRules(path string) (m pathMatch, ok bool) {
	if len(s.rules) == 1 && s.rules[0].treatsAllPathsAlike() {
		return pathMatch{s.rules[0], path, s.rules}, true
	}
	readings, ok := lenientPathParses(path)
	if !ok {
		return pathMatch{}, false
	}
	certain := 0 // number of leading path segments that every service parses the same way
	for _, r := range s.rules {
		if rest, found := r.cutPrefix(path); found {
			if m.rule == nil {
				m.rule, m.rest = r, rest
			}
			if r.Exact && path == r.escaped+r.trailingSlash() {
				certain = len(r.loose) + 1 // count one more segment, because it is also certain that no segment follows
				break
			}
			if path[:len(path)-len(rest)] == r.escaped {
				certain = len(r.loose)
				break
			}
		}
	}
	for _, r := range s.rules {
		if r == m.rule || len(r.loose) >= certain && slices.ContainsFunc(readings, r.matchesSegments) {
			m.guards = append(m.guards, r)
		}
	}
	return m, true
}

// cutPrefix removes the rule's prefix from a path. As in RFC 3986, %61 equals "a", but %2F is not a separator.
func (r *pathRule) cutPrefix(path string) (rest string, found bool) {
	for _, want := range r.segments {
		if path == "" {
			return "", false
		}
		segment, _, _ := strings.Cut(path[1:], "/")
		if unescapeLeniently(segment) != want {
			return "", false
		}
		path = path[1+len(segment):]
	}
	if r.Exact {
		return "", path == r.trailingSlash()
	}
	return path, true
}

// treatsAllPathsAlike reports whether the rule treats all paths alike. A rule with forward auth does not, because the auth server may have per-path rules.
func (r *pathRule) treatsAllPathsAlike() bool { return r.escaped == "" && !r.Exact && r.Auth == nil }

func (r *pathRule) trailingSlash() string {
	if strings.HasSuffix(r.Prefix, "/") {
		return "/"
	}
	return ""
}

func (r *pathRule) matchesSegments(reading []string) bool {
	if r.Exact {
		return slices.Equal(reading, r.loose)
	}
	return len(reading) >= len(r.loose) && slices.Equal(reading[:len(r.loose)], r.loose)
}

// lenientPathParses returns each list of segments into which a lenient service might parse a path. ok is false if any contains "..".
func lenientPathParses(path string) (readings [][]string, ok bool) {
	spellings := []string{path}
	if strings.Contains(path, ";") { // servlet containers drop ";" parameters before they decode the path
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
		segments, ok := lenientPathSegments(spelling)
		if !ok {
			return nil, false
		}
		readings = append(readings, segments)
	}
	return readings, true
}

// lenientPathSegments splits a path as a very lenient server would: it decodes twice, splits at "/" and "\", and ignores case, parameters, padding and
// empty segments.
func lenientPathSegments(path string) (segments []string, ok bool) {
	path = strings.ToLower(strings.ToUpper(unescapeLeniently(unescapeLeniently(path))))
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

// unescapeLeniently decodes percent escapes, and leaves invalid escapes as they are.
func unescapeLeniently(text string) string {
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

func (m pathMatch) redirectLocation() string {
	if m.rest == "" || m.rest == "/" && m.rule.escaped == "" {
		return m.rule.Redirect
	}
	if base := strings.TrimSuffix(m.rule.Redirect, "/"); base != "" {
		return base + m.rest
	}
	return "/" + strings.TrimLeft(m.rest, `/\`) // a URL that starts with two slashes would name another host
}
