// Package message prepares texts for people. Code writes a message with the model's names, and its commands without --system. On its way out, the
// message passes through Reader.Prepare: in package view on a node, and in console.prepare on the command line.
package message

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/hint"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/api/message/wording"
)

// Reader describes the user of one system. The zero value is for messages about the cluster.
type Reader struct {
	System string // for the --system of suggested commands; "" if they need none
	Labels label.Set
	// LabelsOf is for texts that name services together with their systems, as those about the whole cluster do. It may be nil.
	LabelsOf func(system string) label.Set
}

// qualifiedNamePattern matches SYSTEM/SERVICE, SERVICE (system SYSTEM) and SERVICE of system SYSTEM, for a service that may have a generated name.
var qualifiedNamePattern = startup.LazyRegexp(`(^|[ (])(?:([a-z0-9-]+)/([a-z0-9]+-[a-z0-9-]+)|([a-z0-9]+-[a-z0-9-]+)(?: \(| of | in )system ([a-z0-9-]+))`)

func (r Reader) withQualifiedLabels(text string) string {
	if r.LabelsOf == nil || !strings.Contains(text, "-") {
		return text
	}
	return qualifiedNamePattern().ReplaceAllStringFunc(text, func(match string) string {
		found := qualifiedNamePattern().FindStringSubmatch(match)
		if system, service := found[2], found[3]; system != "" {
			return found[1] + system + "/" + strings.TrimLeft(r.LabelsOf(system).Name(service), "./")
		}
		return strings.Replace(match, found[4], r.LabelsOf(found[5]).Of(found[4]), 1)
	})
}

// Prepare returns a text in plain wording, with the names of the system's Compose file, and with --system in its commands. Preparing it again changes nothing.
func (r Reader) Prepare(text string) string {
	return hint.ForSystem(r.System, r.Labels.In(r.withQualifiedLabels(wording.Plain(text))))
}

// PrepareAll returns a copy of a list, with each text prepared.
func (r Reader) PrepareAll(texts []string) (out []string) {
	out = slices.Clone(texts)
	for i, text := range out {
		out[i] = r.Prepare(text)
	}
	return out
}

// PrepareError returns a copy of an error whose texts have passed through prepare, and whose diagnostics are rendered in the given style.
func PrepareError(e *api.Error, prepare func(string) string, style Style) *api.Error {
	out := *e
	out.Message, out.Hint = prepare(e.Message), prepare(e.Hint)
	if len(e.Problems) > 0 {
		out.Problems = nil
		for _, d := range e.Problems {
			d.Summary, d.Detail, d.Hint = prepare(d.Summary), prepare(d.Detail), prepare(d.Hint)
			out.Problems = append(out.Problems, d)
		}
		render(&out, style)
	}
	return &out
}
