// Package wording rewords the reasons that the log stores, when they are shown. They cannot be reworded at their source:
// all releases must compute the same State, and the history keeps what earlier ones wrote.
package wording

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Only whole clauses are replaced, so that the same words within a sentence of a person or a program stay.
const (
	clauseStart = `(^|[:;] |\()`
	clauseEnd   = `($|[:;,.] |\.$| \(|\))`
	word        = `([^\s;,()]+?)`
)

type rule struct {
	literal  string // a substring of every match, checked first to skip the regular expression
	pattern  func() *regexp.Regexp
	template string
}

var rules = sync.OnceValue(func() (all []rule) {
	for _, p := range phrases {
		all = append(all, newRule(p.stored, p.shown))
	}
	return all
})

func newRule(stored, shown string) rule {
	literals := strings.Split(stored, "%s")
	group := func(n int) string { return "${" + strconv.Itoa(n) + "}" }
	for n := 1; n < len(literals); n++ { // the first group is clauseStart
		shown = strings.ReplaceAll(shown, "$"+strconv.Itoa(n), group(n+1))
	}
	return rule{
		literal: slices.MaxFunc(literals, func(a, b string) int { return len(a) - len(b) }),
		pattern: sync.OnceValue(func() *regexp.Regexp {
			return regexp.MustCompile(clauseStart + strings.ReplaceAll(regexp.QuoteMeta(stored), "%s", word) + clauseEnd)
		}),
		template: group(1) + shown + group(len(literals)+1),
	}
}

// Plain returns text with its stored phrases in plain words.
func Plain(text string) string {
	if text == "" {
		return ""
	}
	for _, r := range rules() {
		if strings.Contains(text, r.literal) {
			for range 2 { // neighbouring clauses share a separator, so one pass finds only every other
				text = r.pattern().ReplaceAllString(text, r.template)
			}
		}
	}
	return text
}
