package query

import (
	"bytes"
	"regexp"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Before State version 22, only this file name and these comments showed that a model was translated from a Compose file.
const (
	ComposeModelFile         = "compose.hcl"
	secondTranslationComment = "# translation 2"
	secondCopyDefaultComment = "\n# data get a second copy by default\n"
)

// FormatOf returns whether a model was written in HCL or translated from Compose. If source.Format is empty, as with an earlier State version or an
// earlier release's command line, FormatOf infers it from the files.
func FormatOf(source state.Source) state.SourceFormat {
	if source.Format.Language != "" {
		return source.Format
	}
	if !IsComposeProject(source) {
		return state.SourceFormat{Language: state.LanguageHCL}
	}
	text := source.Files[ComposeModelFile]
	return state.SourceFormat{Language: state.LanguageCompose, FirstTranslation: !bytes.HasPrefix(text, []byte(secondTranslationComment)),
		SecondCopy: bytes.Contains(text, []byte(secondCopyDefaultComment))}
}

// IsComposeProject reports whether a model was translated from a Compose project. Unlike FormatOf it does not search the model's text, because the
// leader's loop and every query call it.
func IsComposeProject(source state.Source) bool {
	if source.Format.Language != "" {
		return source.Format.Language == state.LanguageCompose
	}
	_, translated := source.Files[ComposeModelFile]
	return translated
}

// LastModel returns the deployment (intent) whose model a system runs or is about to run. For an undeployed system, that is the model which it ran
// last. A deployment that was rolled back counts only if no other model is stored.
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

// HasNothingToGoBackTo reports whether a rollback would stop the whole system, because its last successful deployment has no model.
func HasNothingToGoBackTo(s *state.State, system string) bool {
	settled, _ := s.Intent(system, s.Systems.At(system).Settled)
	return len(settled.Source.Files) == 0
}

var (
	// newerComposeAttributesPattern matches the lines that the translation of a Compose file only contains since state.SidecarVersion.
	newerComposeAttributesPattern = regexp.MustCompile(`(?m)^ *(writable|create_paths) *= .*\n`)
	attributeAlignmentPattern     = regexp.MustCompile(`(?m)^( *\w+) +=`)
)

// IsSameTranslation reports whether two translated Compose projects differ only in attributes that take effect when a container is replaced. If no
// container is replaced, deploying b after a changes nothing.
func IsSameTranslation(a, b state.Source) bool {
	essence := func(source state.Source) string {
		return attributeAlignmentPattern.ReplaceAllString(newerComposeAttributesPattern.ReplaceAllString(string(source.Files[ComposeModelFile]), ""), "$1 =")
	}
	return IsComposeProject(a) && IsComposeProject(b) && essence(a) == essence(b)
}
