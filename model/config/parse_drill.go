package config

import (
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const maxVerifyCommandBytes = 16 << 10

func (p *parser) readRestoreDrillPolicy(policy *state.StatePolicy, c content) {
	policy.Drill = max(p.read.orNever(c.has("drill"), time.Second, 366*24*time.Hour, 0), 0)
	if a := c.has("drill"); policy.Drill > 0 && !policy.Managed {
		p.rep.fail(a.nameAt, "Remove either drill or managed = false.", "a restore drill needs snapshots, but this service's state is not managed")
	}
	if a := c.has("verify"); a != nil {
		if words := p.readCommand(a, `["bin/check"]`); words != nil {
			policy.Verify = state.ArgvOf(words)
		}
	}
}

// readCommand reads a program with its arguments, which are plain text. It returns nil after an error.
func (p *parser) readCommand(a *attribute, example string) []string {
	before := p.rep.count()
	var words []string
	for _, word := range p.read.stringsOf(a, nil) {
		words = append(words, word.text)
	}
	switch all := strings.Join(words, " "); {
	case p.rep.count() > before:
	case len(words) == 0 || words[0] == "":
		p.rep.fail(a.expr.Range(), "Write "+a.name+" = "+example+".", "%s names no program to run", a.name)
	case len(all) > maxVerifyCommandBytes || strings.ContainsRune(all, 0):
		p.rep.fail(a.expr.Range(), "Put the script into the service's package, and run it from "+a.name+".", "the %s command is larger than %d KB, or contains a zero byte", a.name, maxVerifyCommandBytes>>10)
	default:
		return words
	}
	return nil
}
