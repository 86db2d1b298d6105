package plan

import (
	"bytes"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Before State version 22, only the name and the comments of a translated model showed where it came from.
const (
	composeModel    = "compose.hcl"
	translationMark = "# translation 2"
	secondCopyMark  = "\n# data get a second copy by default\n"
)

// FormatOf returns what a model was made from. It also decodes a source that lacks the field: one of an earlier State version,
// or one that the command line of an earlier release has sent.
func FormatOf(source state.Source) state.SourceFormat {
	if source.Format.Language != "" {
		return source.Format
	}
	if !IsComposeProject(source) {
		return state.SourceFormat{Language: state.LanguageHCL}
	}
	text := source.Files[composeModel]
	return state.SourceFormat{Language: state.LanguageCompose, FirstTranslation: !bytes.HasPrefix(text, []byte(translationMark)),
		SecondCopy: bytes.Contains(text, []byte(secondCopyMark))}
}

// IsComposeProject reports whether a model was translated from a Compose project. It does not search the model's text, because
// the leader's loop and every query ask this.
func IsComposeProject(source state.Source) bool {
	if source.Format.Language != "" {
		return source.Format.Language == state.LanguageCompose
	}
	_, translated := source.Files[composeModel]
	return translated
}

// LastModel returns the intent with the model that a system runs or is about to run. If the system was taken down, that is the
// model which it ran last. A first deployment that was rolled back counts only if no other model is kept.
func LastModel(s *state.State, system string) (last state.Intent, found bool) {
	for number := s.Systems.At(system).Intent; number > 0; number-- {
		in, kept := s.Intent(system, number)
		switch {
		case !kept:
			return last, found
		case len(in.Source.Files) == 0:
		case in.Outcome != state.RolledBack && in.Outcome != state.Aborted:
			return in, true
		case !found:
			last, found = in, true
		}
	}
	return last, found
}

// HasNothingToGoBackTo reports whether the rollback of a deployment would stop the whole system.
func HasNothingToGoBackTo(s *state.State, system string) bool {
	settled, _ := s.Intent(system, s.Systems.At(system).Settled)
	return len(settled.Source.Files) == 0
}
