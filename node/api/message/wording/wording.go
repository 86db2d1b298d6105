// Package wording rewords the reasons that are stored in the Raft log, when they are shown to a user. They cannot be reworded at their source: all
// releases must compute the same cluster State, and the history keeps what earlier releases wrote. The table gets no new rows: correct a new
// sentence where it is written.
package wording

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// These patterns match only whole clauses, so that the same words stay unchanged inside a user's or a program's own sentence.
const (
	clauseStartPattern = `(^|[:;] |\()`
	clauseEndPattern   = `($|[:;,.] |\.$| \(|\))`
	wordPattern        = `([^\s;,()]+?)`
)

type rewordingRule struct {
	literal  string // a substring of every match, checked first to skip the regular expression
	pattern  func() *regexp.Regexp
	template string
}

var rewordingRules = sync.OnceValue(func() (all []rewordingRule) {
	for _, p := range phraseRewordings {
		all = append(all, newRewordingRule(p.stored, p.shown))
	}
	return all
})

func newRewordingRule(stored, shown string) rewordingRule {
	literals := strings.Split(stored, "%s")
	group := func(n int) string { return "${" + strconv.Itoa(n) + "}" }
	for n := 1; n < len(literals); n++ { // shift the group numbers by one, because the first group is clauseStartPattern
		shown = strings.ReplaceAll(shown, "$"+strconv.Itoa(n), group(n+1))
	}
	return rewordingRule{
		literal: slices.MaxFunc(literals, func(a, b string) int { return len(a) - len(b) }),
		pattern: sync.OnceValue(func() *regexp.Regexp {
			return regexp.MustCompile(clauseStartPattern + strings.ReplaceAll(regexp.QuoteMeta(stored), "%s", wordPattern) + clauseEndPattern)
		}),
		template: group(1) + shown + group(len(literals)+1),
	}
}

// Plain returns text with each phrase that the cluster stores in its Raft log replaced by plainer words.
func Plain(text string) string {
	if text == "" {
		return ""
	}
	for _, r := range rewordingRules() {
		if strings.Contains(text, r.literal) {
			for range 2 { // neighbouring clauses share a separator, so one pass replaces only every second match
				text = r.pattern().ReplaceAllString(text, r.template)
			}
		}
	}
	return text
}
