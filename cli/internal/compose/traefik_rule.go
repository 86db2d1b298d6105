package compose

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
)

const (
	maxRuleBytes   = 8 << 10
	maxRuleMatches = 64
)

// match is a set of requests. The zero value is all requests.
type match struct {
	host      string         // "" for any
	hostsLike *regexp.Regexp // nil for any
	path      string         // a prefix of the request's path, unless exact is set
	exact     bool
}

func (m match) hasHost(host string) bool {
	return (m.host == "" || m.host == host) && (m.hostsLike == nil || m.hostsLike.MatchString(host))
}

func (m match) hasSamePath(other match) bool { return m.path == other.path && m.exact == other.exact }

// hasPathsOf compares texts as Traefik does, for which /admin is a prefix of /administrator.
func (m match) hasPathsOf(other match) bool {
	if m.exact {
		return m.hasSamePath(other)
	}
	return strings.HasPrefix(other.path, m.path)
}

// and returns the requests that are in both sets, or more. ok is false if there are none.
func (m match) and(other match) (both match, ok bool) {
	if m.host != "" && other.host != "" && m.host != other.host {
		return both, false
	}
	switch {
	case m.hasPathsOf(other):
		both.path, both.exact = other.path, other.exact
	case other.hasPathsOf(m):
		both.path, both.exact = m.path, m.exact
	default:
		return both, false
	}
	both.host = max(m.host, other.host)
	if both.hostsLike = m.hostsLike; both.hostsLike == nil {
		both.hostsLike = other.hostsLike
	}
	return both, true
}

// ruleReader reads the rule of a router, which has the syntax of a Go expression in Traefik 2 and 3.
type ruleReader struct {
	problem string
}

// readTraefikRule returns the requests that a rule matches. If an ingress cannot express the rule, problem says why, and the
// matches include at least those requests.
func readTraefikRule(rule string) (matches []match, problem string) {
	r := &ruleReader{}
	if len(rule) > maxRuleBytes {
		matches = r.anything("its rule is too long")
	} else if expr, err := parser.ParseExpr(strings.ReplaceAll(rule, "\n", " ")); err != nil {
		matches = r.anything("its rule cannot be read")
	} else {
		matches = r.read(expr)
	}
	for i, m := range matches {
		if m.host == "" {
			r.note("its rule names no host")
		}
		if m.path == "" {
			matches[i].path = "/"
		}
	}
	if len(matches) == 0 {
		r.note("its rule matches no request")
	}
	return matches, r.problem
}

func (r *ruleReader) note(problem string) {
	if r.problem == "" {
		r.problem = problem
	}
}

func (r *ruleReader) anything(problem string) []match {
	r.note(problem)
	return []match{{}}
}

func (r *ruleReader) read(expr ast.Expr) (matches []match) {
	switch e := ast.Unparen(expr).(type) {
	case *ast.CallExpr:
		matches = r.matcher(e)
	case *ast.BinaryExpr:
		matches = r.combine(e.Op, r.read(e.X), r.read(e.Y))
	case *ast.UnaryExpr:
		return r.anything("an ingress cannot negate a matcher")
	default:
		return r.anything("its rule cannot be read")
	}
	if len(matches) > maxRuleMatches {
		return r.anything("its rule has too many alternatives")
	}
	return matches
}

func (r *ruleReader) combine(operator token.Token, left, right []match) (matches []match) {
	if operator == token.LOR {
		return append(left, right...)
	}
	if operator != token.LAND {
		return r.anything("its rule cannot be read")
	}
	for _, a := range left {
		for _, b := range right {
			if both, ok := a.and(b); ok {
				matches = append(matches, both)
			}
		}
	}
	return matches
}

// matcher reads a call such as Host(`a`). In Traefik 2, several arguments are alternatives.
func (r *ruleReader) matcher(call *ast.CallExpr) (matches []match) {
	name, isName := call.Fun.(*ast.Ident)
	if !isName || len(call.Args) == 0 {
		return r.anything("its rule cannot be read")
	}
	for _, arg := range call.Args {
		literal, isLiteral := arg.(*ast.BasicLit)
		if !isLiteral || literal.Kind != token.STRING {
			return r.anything("its rule cannot be read")
		}
		text, _ := strconv.Unquote(literal.Value) // the parser has checked it
		switch kind := strings.ToLower(name.Name); kind {
		case "host", "hostheader":
			matches = append(matches, r.host(text))
		case "path", "pathprefix":
			matches = append(matches, r.path(text, kind == "path"))
		case "hostregexp":
			r.note("an ingress has no matcher like " + name.Name)
			matches = append(matches, hostsLike(text))
		default:
			return r.anything("an ingress has no matcher like " + name.Name)
		}
	}
	return matches
}

func (r *ruleReader) host(text string) match {
	if strings.HasPrefix(text, "*") {
		r.note("a wildcard host needs a certificate that labels cannot describe")
		return hostsLike(regexp.QuoteMeta(text[1:]) + "$")
	}
	host, err := config.CanonicalHost(text)
	if err != nil || host == "" {
		r.note(strconv.Quote(text) + " is not a host name")
		return match{host: strconv.Quote(text)} // no request has it
	}
	return match{host: host}
}

// hostsLike takes a template of Traefik 2, such as {name:.+}, for any host.
func hostsLike(expr string) match {
	if strings.Contains(expr, "{") {
		return match{}
	}
	compiled, _ := regexp.Compile("(?i)" + expr) // nil is any host
	return match{hostsLike: compiled}
}

var plainPath = pattern(`^/([\w~@:,+=-][\w~@:,+=.-]*/?|\.[\w-][\w.-]*/?)*$`)

func (r *ruleReader) path(text string, exact bool) match {
	if plainPath().MatchString(text) {
		return match{path: text, exact: exact}
	}
	r.note("an ingress cannot have the path " + strconv.Quote(text))
	if before, _, isTemplate := strings.Cut(text, "{"); isTemplate && plainPath().MatchString(before) {
		return match{path: before}
	}
	return match{}
}
